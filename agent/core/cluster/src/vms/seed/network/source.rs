//! The text of a network configuration, with the repairs for faults that have one meaning. A repair adds no line before
//! another one unless it adds `version`, and the lines in messages are those of the original.

use std::net::IpAddr;

use ipnet::IpNet;
use saphyr_parser::{Event, Parser, ScalarStyle, Span};
use trilith_types::names::MacAddr;
use trilith_types::yaml::{self, Value};

/// The keys of version 2 that have devices.
pub(super) const SECTIONS: [&str; 4] = ["ethernets", "bonds", "bridges", "vlans"];

/// A configuration after its repairs.
pub(super) struct Source {
    pub(super) text: String,
    /// The settings, without the key `network` around them.
    pub(super) settings: Value,
    scalars: Vec<Scalar>,
}

/// A key or a single value.
struct Scalar {
    /// The value after its repair.
    value: String,
    /// The text that replaces it.
    repair: Option<String>,
    /// The number of lists and mappings around it.
    depth: usize,
    span: Span,
}

impl Source {
    pub(super) fn read(original: &str) -> Result<Self, String> {
        let original = original.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let before = settings(&original)?;
        let mut scalars = scalars(&original)?;
        let mut lines: Vec<Vec<char>> =
            original.split('\n').map(|it| it.chars().collect()).collect();
        if before.get("version").is_none() {
            add_version(&before, &mut scalars, &lines);
        }
        for Scalar { repair, span, .. } in scalars.iter().rev() {
            let line = lines.get_mut(span.start.line().saturating_sub(1));
            if let (Some(repair), Some(line)) = (repair, line)
                && let Some(range) = extent(line, *span)
            {
                line.splice(range, repair.chars());
            }
        }
        let lines: Vec<String> = lines.iter().map(|it| it.iter().collect()).collect();
        let text = lines.join("\n");
        Ok(Self { settings: settings(&text)?, text, scalars })
    }

    /// A reason with the first line that has this key or value.
    pub(super) fn fault(&self, value: &str, reason: &str) -> String {
        let scalar = self.scalars.iter().find(|it| it.value == value).or(self.scalars.first());
        format!("line {}: {reason}", scalar.map_or(1, |it| it.span.start.line()))
    }

    /// A reason with the first line of a device of version 2 that has this key or value, or else with the line of its name.
    pub(super) fn fault_in(&self, device: &str, value: &str, reason: &str) -> String {
        // References to a device are nested more deeply than its definition.
        let names = self.scalars.iter().enumerate().filter(|it| it.1.value == device);
        let Some((index, name)) = names.min_by_key(|it| it.1.depth) else {
            return self.fault(value, reason);
        };
        let mut own = self.scalars[index + 1..].iter().take_while(|it| it.depth > name.depth);
        let scalar = own.find(|it| it.value == value).unwrap_or(name);
        format!("line {}: {reason}", scalar.span.start.line())
    }
}

/// Parses an address with a netmask, such as `192.0.2.10/255.255.255.0`.
pub(super) fn masked(text: &str) -> Option<IpNet> {
    let (address, mask) = text.split_once('/')?;
    let address: IpAddr = address.parse().ok()?;
    let mask: IpAddr = mask.parse().ok()?;
    IpNet::with_netmask(address, mask).ok().filter(|_| address.is_ipv4() == mask.is_ipv4())
}

fn settings(text: &str) -> Result<Value, String> {
    let not_yaml = |error: yaml::Error| format!("this is not valid YAML: {error}");
    let mut all: Value = yaml::from_str(text).map_err(not_yaml)?;
    all.apply_merge().map_err(not_yaml)?;
    Ok(all.get("network").cloned().unwrap_or(all))
}

fn scalars(text: &str) -> Result<Vec<Scalar>, String> {
    let mut all: Vec<Scalar> = Vec::new();
    let mut depth = 0_usize;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| format!("this is not valid YAML: {error}"))?;
        match event {
            Event::MappingStart(..) | Event::SequenceStart(..) => depth += 1,
            Event::MappingEnd | Event::SequenceEnd => depth = depth.saturating_sub(1),
            Event::Scalar(value, style, ..) => {
                let key = all.last().map_or("", |it| it.value.as_str());
                let (value, repair) = repair(key, &value, style == ScalarStyle::Plain);
                all.push(Scalar { value, repair, depth, span });
            }
            _ => {}
        }
    }
    Ok(all)
}

/// The meaning of a value after this key, and its new text if cloud-init would read something else.
fn repair(key: &str, value: &str, is_plain: bool) -> (String, Option<String>) {
    let is_mac = matches!(key, "macaddress" | "mac_address");
    let mac = MacAddr::try_from(value.to_owned()).ok().filter(|_| is_mac);
    // netplan needs the length of a prefix. These keys are those of version 1, which also takes a netmask.
    let net = masked(value).filter(|_| !matches!(key, "address" | "network" | "destination"));
    let meant = mac.map(String::from).or(net.as_ref().map(IpNet::to_string));
    let meant = meant.unwrap_or_else(|| value.to_owned());
    // cloud-init reads YAML 1.1, in which 52:54:00:12:34:56 is a number to the base 60.
    let is_number = value.contains(':') && value.chars().all(|it| it == ':' || it.is_ascii_digit());
    let text = if meant != value || (is_plain && is_number) {
        Some(format!("\"{meant}\""))
    } else {
        (key == "version" && !is_plain && matches!(value, "1" | "2")).then(|| meant.clone())
    };
    (meant, text)
}

/// Writes the version before a key that only one version has.
fn add_version(settings: &Value, scalars: &mut [Scalar], lines: &[Vec<char>]) {
    let has_list = settings.get("config").is_some_and(Value::is_sequence);
    let section = SECTIONS.into_iter().find(|it| settings.get(it).is_some());
    let (key, version) = match section {
        Some(section) => (section, 2),
        None if has_list => ("config", 1),
        None => return,
    };
    let Some(scalar) = scalars.iter_mut().filter(|it| it.value == key).min_by_key(|it| it.depth)
    else {
        return;
    };
    let start = scalar.span.start;
    let lines_before = lines.iter().take(start.line().saturating_sub(1)).flatten();
    let line = lines.get(start.line().saturating_sub(1)).into_iter().flatten().take(start.col());
    let is_flow =
        matches!(lines_before.chain(line).filter(|it| !it.is_whitespace()).last(), Some('{' | ','));
    let separator =
        if is_flow { ", ".to_owned() } else { format!("\n{}", " ".repeat(start.col())) };
    scalar.repair = Some(format!("version: {version}{separator}{key}"));
}

/// The characters of a scalar in its line. The span of a quoted one can include the blanks after it.
fn extent(line: &[char], span: Span) -> Option<std::ops::Range<usize>> {
    let start = span.start.col();
    let end = match line.get(start)? {
        quote @ ('"' | '\'') => start + 2 + line[start + 1..].iter().position(|it| it == quote)?,
        _ => span.end.col(),
    };
    (start < end && end <= line.len()).then_some(start..end)
}
