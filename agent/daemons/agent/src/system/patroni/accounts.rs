//! Sets the passwords of Postgres' accounts in the database of a leader.
//!
//! `psql` connects over the Unix socket. The passwords are checked for each start of Postgres, for each set of
//! passwords, and after [`RECHECK`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use aws_lc_rs::rand::{SecureRandom as _, SystemRandom};
use trilith_config::secrets::Secret;
use trilith_node::patroni::{Account, Answer, Desired, Server, scram};
use trilith_node::render::patroni::{PROGRAMS, RUNTIME};

use crate::system::exec::{self, ExecError};

/// Creates the account for the history, with its schema. This waits for no replica: another leader would repeat it.
const HISTORY: &str = "SET synchronous_commit = local;
    DO $$ BEGIN CREATE ROLE trilith_history LOGIN CONNECTION LIMIT 12; EXCEPTION WHEN duplicate_object THEN END $$;
    CREATE SCHEMA IF NOT EXISTS AUTHORIZATION trilith_history;";

/// The time between two checks of unchanged passwords. Loading a dump brings back the passwords of its day.
const RECHECK: Duration = Duration::from_mins(1);

/// A failed query or change of the database.
#[derive(Debug, thiserror::Error)]
pub(super) enum AccountError {
    #[error("cannot query the accounts of the database")]
    Ask(#[source] ExecError),
    #[error("cannot set the password of {}", .0.name())]
    Set(Account, #[source] ExecError),
    #[error("cannot list the write-ahead log of the database")]
    Log(#[source] ExecError),
    #[error("cannot remove replication slots that have lost their write-ahead log")]
    Slots(#[source] ExecError),
    #[error("cannot read random numbers of the system")]
    Random,
}

/// The passwords that were checked last, and the result.
#[derive(Default)]
pub(super) struct Accounts {
    port: u16,
    passwords: BTreeMap<Account, Secret>,
    /// The start time and the timeline of the Postgres that has these passwords.
    right: Option<(Option<String>, Option<u64>)>,
    checked: Option<Instant>,
}

impl Accounts {
    /// The accounts with a wrong password; checked on a leader only.
    pub(super) async fn stale(
        &mut self,
        desired: &Desired,
        server: &Server,
    ) -> Result<BTreeSet<Account>, AccountError> {
        let Some(answer) = leading(server) else { return Ok(BTreeSet::new()) };
        let postgres = Some((answer.since.clone(), answer.timeline));
        let is_recent = self.checked.is_some_and(|it| it.elapsed() < RECHECK);
        if is_recent && self.passwords == desired.accounts && self.right == postgres {
            return Ok(BTreeSet::new());
        }
        // The last check says nothing about these passwords if the query fails or is dropped.
        self.checked = None;
        self.passwords.clone_from(&desired.accounts);
        self.port = desired.port;
        let names = Account::ALL.map(|account| format!("'{}'", account.name())).join(", ");
        let query =
            format!("SELECT rolname, rolpassword FROM pg_authid WHERE rolname IN ({names});");
        let text = self.sql(&query).await.map_err(AccountError::Ask)?;
        let verifiers: BTreeMap<&str, &str> =
            text.lines().filter_map(|line| line.split_once('|')).collect();
        let fits = |(account, password): &(&Account, &Secret)| {
            verifiers.get(account.name()).is_some_and(|verifier| scram::fits(verifier, password))
        };
        let stale = self.passwords.iter().filter(|one| !fits(one)).map(|(account, _)| *account);
        let stale: BTreeSet<Account> = stale.collect();
        self.right = postgres.filter(|_| stale.is_empty());
        self.checked = Some(Instant::now());
        Ok(stale)
    }

    /// Sets an account's password. Only its SCRAM verifier is sent, so that Postgres cannot log the password itself.
    pub(super) async fn set(&mut self, account: Account) -> Result<(), AccountError> {
        let Some(password) = self.passwords.get(&account) else { return Ok(()) };
        let mut salt = [0; scram::SALT];
        SystemRandom::new().fill(&mut salt).map_err(|_| AccountError::Random)?;
        let verifier = scram::verifier(password, &salt);
        // Neither value contains characters that need escaping.
        let create = if account == Account::History { HISTORY } else { "" };
        let order = format!("{create}ALTER ROLE \"{}\" PASSWORD '{verifier}';", account.name());
        self.sql(&order).await.map_err(|source| AccountError::Set(account, source)).map(drop)
    }

    pub(super) async fn sql(&self, text: &str) -> Result<String, ExecError> {
        let (host, port) = (format!("--host={RUNTIME}"), format!("--port={}", self.port));
        let args = [
            "--no-psqlrc",
            "--no-password",
            "--quiet",
            "--tuples-only",
            "--no-align",
            "--set=ON_ERROR_STOP=1",
            "--username=postgres",
            "--dbname=postgres",
            &host,
            &port,
            "--file=-",
        ];
        exec::tell(&format!("{PROGRAMS}/psql"), &args, text).await
    }
}

/// Patroni's answer, if this node leads and accepts writes.
pub(super) fn leading(server: &Server) -> Option<&Answer> {
    match server {
        Server::Up(answer) if answer.leads() && answer.state == "running" => Some(answer),
        Server::Up(_) | Server::Away(_) => None,
    }
}
