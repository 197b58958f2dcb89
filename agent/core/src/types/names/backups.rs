//! Names and addresses for backups.

use std::net::IpAddr;

use super::hosts::is_label;
use super::{nearest, require, text_value};

text_value! {
    /// The name of a target or a schedule of backups.
    BackupName: "string" like "^[a-z0-9]([a-z0-9-]{0,34}[a-z0-9])?$",
    str::to_owned,
    |name| require(
        is_label(name) && name.len() <= 36,
        "this name has 1 to 36 characters of a-z, 0-9 and '-', and neither begins nor ends with '-'",
    )
    .map_err(|bad| bad.instead(nearest::label(name).filter(|name| name.len() <= 36)))
}

impl std::borrow::Borrow<str> for BackupName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

text_value! {
    /// A share of an NFS server, such as `nas.example.net:/backups`.
    NfsShare: "string" like r"^(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9.-]+):/([^/].*)?$",
    str::to_owned,
    |share| require(
        host(share).is_some() && !share.contains(char::is_control),
        "an NFS share is a host and a path, such as nas.example.net:/backups or \"[2001:db8::5]:/backups\"",
    )
}

impl NfsShare {
    /// The name or the address of the server.
    pub fn host(&self) -> &str {
        host(&self.0).unwrap_or_default()
    }
}

fn host(share: &str) -> Option<&str> {
    let (host, _) = share.split_once(":/").filter(|(_, path)| !path.starts_with('/'))?;
    match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').filter(|it| it.parse::<IpAddr>().is_ok()),
        None => host.to_ascii_lowercase().split('.').all(is_label).then_some(host),
    }
}

text_value! {
    /// The path of a disk or a partition that stays the same at each boot, such as `/dev/disk/by-label/backups`.
    DiskPath: "string" like "^/dev/disk/by-[a-z]+/[^/]+$",
    str::to_owned,
    |path| require(
        path.strip_prefix("/dev/disk/by-")
            .and_then(|rest| rest.split_once('/'))
            .is_some_and(|(_, name)| !name.is_empty() && !name.contains(|it: char| it == '/' || it.is_control())),
        "a disk needs a path that stays the same at each boot, such as /dev/disk/by-label/backups",
    )
}
