//! Checks that every loop still runs: the watchdog sends a question, and each loop answers it. An independent timer
//! would report a healthy agent to systemd while a loop hangs.

use std::cell::Cell;
use std::rc::Rc;

use tokio::sync::watch;

/// The watchdog's side: sends questions and collects the loops' answers.
pub(crate) struct Pulses {
    question: watch::Sender<u64>,
    answers: Vec<(&'static str, Rc<Cell<u64>>)>,
}

/// A loop's side: receives questions and answers them.
pub(crate) struct Pulse {
    question: watch::Receiver<u64>,
    answer: Rc<Cell<u64>>,
}

impl Pulses {
    /// A watchdog without loops.
    pub(crate) fn new() -> Self {
        Self { question: watch::Sender::new(0), answers: Vec::new() }
    }

    /// Adds a loop and returns its side.
    pub(crate) fn add(&mut self, name: &'static str) -> Pulse {
        let answer = Rc::new(Cell::new(*self.question.borrow()));
        self.answers.push((name, Rc::clone(&answer)));
        Pulse { question: self.question.subscribe(), answer }
    }

    /// The loops that have answered neither of the last two questions. One slow call can outlast a question, and several
    /// loops with slow calls would otherwise never answer the same one.
    pub(crate) fn silent(&self) -> Vec<&'static str> {
        let asked = *self.question.borrow();
        self.answers
            .iter()
            .filter(|(_, answer)| asked.wrapping_sub(answer.get()) > 1)
            .map(|(name, _)| *name)
            .collect()
    }

    /// Sends the next question.
    pub(crate) fn ask(&self) {
        self.question.send_modify(|n| *n = n.wrapping_add(1));
    }
}

impl Pulse {
    /// Answers the last question. Loops call it between the calls of an adapter, each of which has a time limit.
    pub(crate) fn answer(&mut self) {
        self.answer.set(*self.question.borrow_and_update());
    }

    /// Resolves when the watchdog sends a question; never after the watchdog is gone. Cancel-safe: the question stays
    /// pending until it is answered.
    pub(crate) async fn asked(&mut self) {
        if self.question.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
