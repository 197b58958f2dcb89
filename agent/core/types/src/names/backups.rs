//! Names and addresses for backups.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use x509_parser::pem::Pem;

use super::hosts::is_label;
use super::{nearest, require, text_value};
use crate::utc;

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

text_value! {
    /// One or more X.509 certificates in PEM, with their line breaks.
    Certificates: "string" like "-----BEGIN CERTIFICATE-----",
    |text| text.trim().to_owned(),
    |text| require(
        are_certificates(text),
        "this is no certificate in PEM; write `|`, and below it all lines of the certificate's file, indented",
    )
}

fn are_certificates(text: &str) -> bool {
    let blocks: Result<Vec<Pem>, _> = Pem::iter_from_buffer(text.as_bytes()).collect();
    let is_valid = |it: &Pem| it.label == "CERTIFICATE" && it.parse_x509().is_ok();
    blocks.is_ok_and(|all| !all.is_empty() && all.iter().all(is_valid))
}

text_value! {
    /// A time in UTC, such as `2026-12-24T18:00:00Z`. A day or a minute means its beginning.
    UtcTime: "string" like "^[0-9]{4}-[0-9]{2}-[0-9]{2}",
    |text| moment(text).map_or_else(|| text.to_owned(), canonical),
    |text| require(moment(text).is_some(), "this is no time in UTC, such as 2026-12-24T18:00:00Z")
}

impl UtcTime {
    /// The value as a time of the system's clock.
    pub fn time(&self) -> SystemTime {
        UNIX_EPOCH + moment(&self.0).unwrap_or_default()
    }
}

fn canonical(since_epoch: Duration) -> String {
    let text = utc::format(since_epoch.as_secs());
    match since_epoch.subsec_nanos() {
        0 => text,
        nanos => text.replace('Z', &format!(".{nanos:09}Z")),
    }
}

fn moment(text: &str) -> Option<Duration> {
    let whole =
        ["", ":00", "T00:00:00"].map(|rest| format!("{}{rest}", text.trim_end_matches('Z')));
    whole.iter().find_map(|it| utc::parse(it))
}
