//! Parsers for the values of options, which are read as in files: fixed words in any case, and the sizes of disks.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Arg, Command};
use trilith_types::names::{ByteSize, Unit};

/// Parses the size of a disk, and rounds it up to whole sectors.
pub(crate) fn disk_bytes(text: &str) -> Result<ByteSize, String> {
    Unit::Disk.parse(text).map(ByteSize::of).map_err(|error| error.to_string())
}

/// A parser that returns the word in the spelling of the help.
#[derive(Debug, Clone)]
pub(crate) struct Words(Vec<PossibleValue>);

impl Words {
    pub(crate) fn new(words: impl IntoIterator<Item = impl Into<PossibleValue>>) -> Self {
        Self(words.into_iter().map(Into::into).collect())
    }
}

impl TypedValueParser for Words {
    type Value = String;

    fn parse_ref(
        &self,
        command: &Command,
        option: Option<&Arg>,
        given: &OsStr,
    ) -> Result<String, clap::Error> {
        match self.0.iter().find(|it| it.matches(&given.to_string_lossy(), true)) {
            Some(word) => Ok(word.get_name().to_owned()),
            None => PossibleValuesParser::new(self.0.clone()).parse_ref(command, option, given),
        }
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(self.0.iter().cloned()))
    }
}
