//! Event loop of the screen. It draws a few times a second at most, and only when something has changed.

use std::fs;
use std::io::{Stdout, stdout};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use crossterm::cursor::Hide;
use crossterm::event::{Event, read};
use crossterm::execute;
use crossterm::terminal::{Clear, ClearType};
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use tokio::sync::mpsc::{Receiver, channel};
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::sleep;

use crate::End;
use crate::ask::{News, fill, follow_cluster, follow_status};
use crate::kernel::Kernel;
use crate::keys::{Action, press};
use crate::terminal::{Raw, answers, forget, wait_for_key};
use crate::view::{Page, Screen, draw};

/// Changes within this time are drawn together. A full screen takes a fifth of a second on a serial line of 115200
/// baud.
const GATHER: Duration = Duration::from_millis(250);
/// The number of updates that can wait for a slow serial line.
const WAITING: usize = 64;

/// Shows the screen once a terminal answers, until the terminal is disconnected or a reboot is requested.
pub(crate) fn run(tty: &str) -> Result<End> {
    let _raw = Raw::mode().context("standard input is not a terminal")?;
    while !answers() {
        if wait_for_key().is_err() {
            return Ok(End::Gone);
        }
    }
    let shown = Shown::mark(tty);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let end = LocalSet::new().block_on(&runtime, live());
    // Runtime shutdown must not wait for the thread that reads keys: it never ends.
    runtime.shutdown_background();
    drop(shown);
    forget();
    end
}

/// Marks this console as occupied by the screen, so that the agent does not print its status lines on it.
struct Shown(Option<PathBuf>);

impl Shown {
    fn mark(tty: &str) -> Self {
        // systemd creates this folder for the unit and removes it with the unit.
        let folder = std::env::var_os("RUNTIME_DIRECTORY").map(PathBuf::from);
        let mark = folder.map(|folder| folder.join("screen"));
        Self(mark.filter(|mark| fs::write(mark, tty).is_ok()))
    }
}

impl Drop for Shown {
    fn drop(&mut self) {
        if let Some(mark) = &self.0 {
            let _ = fs::remove_file(mark);
        }
    }
}

type Paper = Terminal<CrosstermBackend<Stdout>>;

/// Clears the screen. [`Terminal::clear`] would ask the terminal for its cursor position, and the thread of [`keys`]
/// would read the answer.
fn blank() -> Result<Paper> {
    execute!(stdout(), Clear(ClearType::All), Hide)?;
    Ok(Terminal::new(CrosstermBackend::new(stdout()))?)
}

/// The screen, and the task that fetches the current page.
struct App {
    paper: Paper,
    screen: Screen,
    filler: Option<JoinHandle<()>>,
    news: tokio::sync::mpsc::Sender<News>,
}

async fn live() -> Result<End> {
    let (news, mut incoming) = channel(WAITING);
    spawn_local(follow_status(news.clone()));
    spawn_local(follow_cluster(news.clone()));
    let mut keys = keys();
    let mut kernel = Kernel::listen();
    let mut life = App { paper: blank()?, screen: Screen::default(), filler: None, news };
    life.draw()?;
    loop {
        // Cancel-safe: the receivers and the kernel log keep events that were not taken.
        tokio::select! {
            Some(one) = incoming.recv() => {
                life.take(one);
                // Updates that follow within this time are drawn together.
                sleep(GATHER).await;
                while let Ok(one) = incoming.try_recv() {
                    life.take(one);
                }
                life.draw()?;
            }
            event = keys.recv() => match event {
                None => return Ok(End::Gone),
                Some(event) => if let Some(end) = life.event(&event)? { return Ok(end) },
            },
            () = kernel.spoke() => life.repaint()?,
        }
    }
}

/// Reads the terminal's events in a thread: not every terminal can be polled.
fn keys() -> Receiver<Event> {
    let (sender, receiver) = channel(WAITING);
    std::thread::spawn(move || {
        while let Ok(event) = read() {
            if sender.blocking_send(event).is_err() {
                return;
            }
        }
    });
    receiver
}

impl App {
    fn take(&mut self, news: News) {
        match news {
            News::Status(status) => self.screen.set_status(*status),
            News::Cluster(cluster) => self.screen.cluster = cluster,
            News::Silent(reason) => self.screen.set_silent(reason),
            News::Page(page, lines) => self.screen.set_lines(page, lines),
            News::Logged(lines) => self.screen.add_lines(lines),
        }
    }

    fn event(&mut self, event: &Event) -> Result<Option<End>> {
        let deed = match event {
            Event::Key(key) => press(&mut self.screen, *key),
            Event::Resize(..) => Action::Repaint,
            _ => Action::Nothing,
        };
        match deed {
            Action::Nothing => {}
            Action::Draw => self.draw()?,
            Action::Repaint => self.repaint()?,
            Action::Turn(page) => self.turn(page)?,
            Action::Reboot => {
                // Messages of the shutdown appear on an empty screen. If it cannot be cleared, the machine reboots all
                // the same.
                let _ = blank();
                return Ok(Some(End::Reboot));
            }
        }
        Ok(None)
    }

    fn turn(&mut self, page: Page) -> Result<()> {
        if let Some(filler) = self.filler.take() {
            filler.abort();
        }
        self.screen.turn(page);
        self.filler = Some(spawn_local(fill(page, self.news.clone())));
        self.draw()
    }

    fn draw(&mut self) -> Result<()> {
        self.paper.draw(|frame| draw(frame, &mut self.screen))?;
        Ok(())
    }

    fn repaint(&mut self) -> Result<()> {
        self.paper = blank()?;
        self.draw()
    }
}
