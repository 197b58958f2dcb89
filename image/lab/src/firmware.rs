//! Stands for firmware and boot loader in a lab with slots: starts nodes that are off.

use anyhow::Result;
use trilith_types::version::Version;

use crate::command::run;
use crate::lab::Lab;

/// Starts nodes that are off, and records the order of the restarts.
#[derive(Debug)]
pub struct Firmware<'a> {
    lab: &'a Lab,
    /// The nodes that have restarted, in order.
    pub restarted: Vec<String>,
    /// A release whose kernel panics at once on one node, given by that node's position (from 0) in the order of the
    /// restarts.
    pub bad: Option<(Version, usize)>,
    /// The nodes that stay off.
    pub off: Vec<String>,
}

impl<'a> Firmware<'a> {
    /// Creates the firmware for the nodes of this lab.
    pub fn new(lab: &'a Lab) -> Self {
        Self { lab, restarted: Vec::new(), bad: None, off: Vec::new() }
    }

    /// The lab.
    pub fn lab(&self) -> &'a Lab {
        self.lab
    }

    /// Starts all nodes that are off, each with the release that its boot loader would choose next.
    pub fn start(&mut self) -> Result<Vec<(String, Version)>> {
        let mut started = Vec::new();
        for name in self.lab.names() {
            if self.lab.node(name)?.is_on() || self.off.iter().any(|it| it == name) {
                continue;
            }
            let version = self.lab.boot_newest(name)?;
            self.restarted.push(name.to_owned());
            let mut each = self.restarted.clone();
            each.dedup();
            if self.bad.as_ref().is_some_and(|(bad, at)| *bad == version && each.len() == at + 1) {
                self.lab.kill(name)?;
            }
            started.push((name.to_owned(), version));
        }
        Ok(started)
    }
}

/// Runs `trilith upgrade FILE WORDS…` on a neighbour on the upstream network.
pub fn upgrade(lab: &Lab, words: &[&str]) -> Result<String> {
    lab.inside(|| run(&mut lab.cluster().upgrade(words)?))
}
