//! Tests that each answer gives a valid cluster file with that protection.

use trilith_config::cluster_file::{Config, load};
use trilith_config::secrets::needs::all_named;

use super::*;
use crate::discover::tests::template;

/// The names of the secrets that a person must set.
fn secrets(config: &Config) -> String {
    all_named(config).iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

#[test]
fn each_target_gets_a_schedule_and_only_none_declines_backups() {
    let first = NodeId::try_from(1_u16).unwrap();
    let without_examples = template().split_once("# Nothing is backed up").unwrap().0.to_owned();
    for (answer, schedules, expected) in [
        ("none", 0, ""),
        ("nas:/backups #1", 1, ""),
        ("https://s3.example.net/backups", 1, "s3"),
        ("/dev/disk/by-label/backups", 1, ""),
    ] {
        for file in [&template(), &without_examples] {
            let text = answer.parse::<Backups>().unwrap().write(file, first);
            let config = load(&text).unwrap();
            assert!(text.contains(answer) || answer == "none", "{text}");
            assert_eq!(config.settings.backups.schedules.len(), schedules, "{answer}");
            assert_eq!(config.settings.declined.backups.is_some(), answer == "none", "{answer}");
            assert_eq!(secrets(&config), expected, "{answer}");
        }
    }
}

#[test]
fn alerts_decline_only_what_the_answers_decline() {
    for (answer, smtp, heartbeat, expected) in [
        ("none", None, Some(Heartbeat::No), ""),
        ("webhook", None, None, "webhook-url"),
        ("ops@example.net", Some("mail:25"), Some(Heartbeat::No), ""),
        ("ops@example.net", Some("mail:587"), Some(Heartbeat::Yes), "heartbeat-url smtp"),
    ] {
        let smtp = smtp.map(|server: &str| Endpoint::try_from(server.to_owned()).unwrap());
        let alerts = Alerts { receiver: answer.parse().unwrap(), smtp, heartbeat };
        let config = load(&alerts.write(&template())).unwrap();
        let declined = &config.settings.declined;
        assert_eq!(config.settings.alerts.receivers.is_empty(), answer == "none", "{answer}");
        assert_eq!(declined.receivers, answer == "none", "{answer}");
        assert_eq!(declined.heartbeat, heartbeat == Some(Heartbeat::No), "{answer}");
        assert_eq!(secrets(&config), expected, "{answer}");
    }
}

#[test]
fn unclear_answers_and_secrets_are_refused() {
    for answer in ["no", "/dev/sdb", "https://key:secret@s3.example.net/b", "nas:/a\nb: c"] {
        assert!(answer.parse::<Backups>().is_err(), "{answer}");
    }
    for answer in ["no", "https://hooks.example.net/KEY", "a@b], x: [y"] {
        assert!(answer.parse::<Receiver>().is_err(), "{answer}");
    }
}
