//! Gets the protection of a new cluster from options, or asks for it on the terminal.

use std::fmt::Display;
use std::io::{self, BufRead, IsTerminal as _};
use std::str::FromStr;

use anyhow::{Context as _, Result};
use clap::Args;
use trilith_protocol::discover::protection::{Alerts, Backups, Heartbeat, Receiver};
use trilith_protocol::discover::sections::Section;
use trilith_types::names::{BadValue, Endpoint, NodeId};

use crate::exit;

const BACKUPS: &str = "Where do nightly backups go? Type an NFS share (nas:/backups), an S3 bucket \
                       (https://s3.example.net/backups), a disk (/dev/disk/by-label/backups), or none";
const ALERTS: &str = "Where do alerts go? Type a mail address, webhook, or none";
const SMTP: &str = "Which server sends the mail? Type its host and port (mail.example.net:587)";
const HEARTBEAT: &str = "Do you have a service outside the site that alerts you when the cluster \
                         stops calling its URL? Type yes or no";

/// The answers for scripts.
#[derive(Debug, Args)]
pub(super) struct Answers {
    /// Target of nightly backups: an NFS share, the URL of an S3 bucket, a disk of
    /// the first coordinator in /dev/disk/by-label, or `none` [default: ask]
    #[arg(long, value_name = "TARGET", conflicts_with = "json")]
    backups: Option<Backups>,
    /// Receiver of alerts: a mail address, `webhook`, or `none` [default: ask]
    #[arg(long, value_name = "RECEIVER", conflicts_with = "json")]
    alerts: Option<Receiver>,
    /// Server that sends the mail of --alerts; except on port 25, it needs a
    /// password [default: ask]
    #[arg(long, value_name = "HOST:PORT", requires = "alerts")]
    smtp: Option<Server>,
    /// Whether the cluster calls a service that reports its silence [default: ask,
    /// or no with `--alerts none`]
    #[arg(long, value_name = "yes|no", requires = "alerts")]
    heartbeat: Option<Heartbeat>,
}

/// The host and the port of a mail server.
#[derive(Debug, Clone)]
struct Server(Endpoint);

impl FromStr for Server {
    type Err = BadValue;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Endpoint::try_from(text.to_owned()).map(Self)
    }
}

/// The input with the answers that no option gives. `None`: nobody is asked.
pub(super) struct Asking(Option<Box<dyn BufRead>>);

impl Asking {
    /// Asks on the terminal, if questions are wanted and there is one.
    pub(super) fn on_terminal(is_wanted: bool) -> Self {
        if is_wanted && io::stdin().is_terminal() && io::stderr().is_terminal() {
            Self(Some(Box::new(io::stdin().lock())))
        } else {
            Self(None)
        }
    }

    /// Asks until the answer is valid. `None`: nobody is asked, or the answer is empty.
    fn ask<T: FromStr<Err: Display>>(&mut self, question: &str) -> Result<Option<T>> {
        let Some(input) = &mut self.0 else { return Ok(None) };
        loop {
            eprint!("{question}: ");
            let mut line = String::new();
            input.read_line(&mut line).context("cannot read the answer")?;
            if line.trim().is_empty() {
                return Ok(None);
            }
            match line.trim().parse::<T>() {
                Ok(answer) => return Ok(Some(answer)),
                Err(reason) => eprintln!("{reason}"),
            }
        }
    }

    /// The value of an option, or else the answer to a question.
    fn answer<T>(&mut self, option: Option<&T>, question: &str) -> Result<Option<T>>
    where
        T: Clone + FromStr<Err: Display>,
    {
        option.map_or_else(|| self.ask(question), |given| Ok(Some(given.clone())))
    }
}

impl Answers {
    /// Adds backups and alerts to a cluster file that lacks them. A question without an answer
    /// declines nothing, so the status reports the missing protection.
    pub(super) fn complete(
        &self,
        mut text: String,
        coordinator: NodeId,
        mut asking: Asking,
    ) -> Result<String> {
        if Section::find(&text, "backups").is_some() {
            super::note_kept("--backups", self.backups.is_some());
        } else if let Some(backups) = asking.answer(self.backups.as_ref(), BACKUPS)? {
            text = backups.write(&text, coordinator);
        }
        if Section::find(&text, "alerts").is_some() {
            super::note_kept("--alerts", self.alerts.is_some());
        } else if let Some(receiver) = asking.answer(self.alerts.as_ref(), ALERTS)?
            && let Some(alerts) = self.alerts(receiver, &mut asking)?
        {
            text = alerts.write(&text);
        }
        Ok(text)
    }

    /// Completes the alerts. `None`: the question for the mail server stays open.
    fn alerts(&self, receiver: Receiver, asking: &mut Asking) -> Result<Option<Alerts>> {
        let mut smtp = None;
        if matches!(receiver, Receiver::Mail(_)) {
            let server = asking.answer(self.smtp.as_ref(), SMTP)?;
            if server.is_none() && asking.0.is_some() {
                exit::note("no alerts are entered, because mail needs a server");
                return Ok(None);
            }
            smtp = Some(server.context("alerts by mail need a server: add --smtp HOST:PORT")?.0);
        } else if self.smtp.is_some() {
            exit::note("--smtp has no effect, because --alerts is no mail address");
        }
        let heartbeat = match receiver {
            Receiver::None => self.heartbeat.or(Some(Heartbeat::No)),
            Receiver::Mail(_) | Receiver::Webhook => {
                asking.answer(self.heartbeat.as_ref(), HEARTBEAT)?
            }
        };
        Ok(Some(Alerts { receiver, smtp, heartbeat }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "version: 1\n";

    /// The cluster file after a person has typed these lines.
    fn after(file: &str, backups: Option<Backups>, typed: &'static str) -> Result<String> {
        let answers = Answers { backups, alerts: None, smtp: None, heartbeat: None };
        let asking = Asking(Some(Box::new(typed.as_bytes())));
        answers.complete(file.to_owned(), NodeId::try_from(1_u16).unwrap(), asking)
    }

    #[test]
    fn each_question_is_repeated_until_its_answer_is_valid() {
        let typed = "no\n nas:/backups \nno\nops@example.net\nmail:x\nmail:587\nmaybe\nyes\n";
        let text = after(FILE, None, typed).unwrap();
        for part in ["nas:/backups", "ops@example.net", "mail:587", "secret: heartbeat-url"] {
            assert!(text.contains(part), "{part} is missing in {text}");
        }
    }

    #[test]
    fn only_the_answer_none_declines() {
        for typed in ["\n\n", ""] {
            assert_eq!(after(FILE, None, typed).unwrap(), FILE);
        }
        let text = after(FILE, None, "none\nnone\n").unwrap();
        assert_eq!(text.matches("on purpose").count(), 3, "{text}");
        assert!(!after(FILE, None, "\nwebhook\n\n").unwrap().contains("heartbeat"));
    }

    #[test]
    fn mail_without_a_server_keeps_the_earlier_answers() {
        let text = after(FILE, None, "nas:/backups\nops@example.net\n\n").unwrap();
        assert!(text.contains("nas:/backups") && !text.contains("alerts"), "{text}");
    }

    #[test]
    fn what_an_option_or_the_file_answers_is_not_asked() {
        for (file, option) in [(FILE, Some(Backups::None)), ("backups: {}\n", None)] {
            let text = after(file, option, "none\n").unwrap();
            assert!(text.contains("receivers: {}"), "{text}");
            assert_eq!(text.matches("backups:").count(), 1, "{text}");
        }
    }
}
