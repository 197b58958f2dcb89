//! The messages between the controller and a `trilith-rbd` that carries out several commands.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Command;

/// The answers to all commands of a job, or the reason why one has failed.
pub type Answers = Result<Vec<Value>, String>;

/// A line of the program's input.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// The name of the job.
    pub key: String,
    /// Its commands. They run in this order, until one fails.
    pub commands: Vec<Command>,
}

/// A line of the program's output.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Message {
    /// The monitors have answered.
    Connected,
    /// The job with this key has made progress; with the percentage, if it is known.
    Progress(String, Option<u8>),
    /// The job with this key has ended.
    Done(String, Answers),
}
