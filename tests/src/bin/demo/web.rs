//! Serves the web page on the host's loopback address. `trilith web` must run in the lab's network to reach the nodes, so
//! a relay passes the host's connections to it. The relay only copies bytes: `trilith web` checks every request.

use std::env;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context as _, Result, ensure};
use trilith_lab::artifact;
use trilith_lab::lab::Lab;

use crate::containers;

/// Starts a relay in the background, and prints its link. Browsers that have used an earlier link stay signed in.
pub(super) fn show_link() -> Result<()> {
    // The link has a secret, and is only on standard output.
    let log = containers::folder().join("web.log");
    let mut command = Command::new("setsid");
    command.arg(env::current_exe()?).arg("relay").stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.stderr(File::create(&log)?).spawn().context("cannot start setsid")?;
    let mut link = String::new();
    BufReader::new(child.stdout.take().context("the relay has no stdout")?).read_line(&mut link)?;
    ensure!(link.starts_with("http://"), "cannot serve the page: {}", fs::read_to_string(&log)?);
    println!(
        "Open the web page on this computer. The link works once; `ci/demo web` prints another."
    );
    println!("  {}", link.trim_end());
    Ok(())
}

/// Runs `trilith web`, which prints the link, and relays connections to it until it ends with the lab.
pub(super) fn relay(lab: &Lab) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("cannot listen")?;
    // The port is the same in both networks, because `trilith web` refuses requests for another one.
    let address = listener.local_addr()?;
    // The listener stays in the host's network, while this thread and its connections are in the lab's.
    lab.inside(move || {
        thread::spawn(move || accept(&listener, address));
        Ok(())
    })?;
    let mut web = lab.resident(artifact::program("trilith")?);
    web.args(["web", "--no-browser", "--port", &address.port().to_string(), "--cluster"]);
    web.arg(lab.cluster().file()).status().map(drop).context("cannot start `trilith web`")
}

fn accept(listener: &TcpListener, address: SocketAddr) {
    for browser in listener.incoming().flatten() {
        // An error is a broken connection, which the page notices.
        thread::spawn(move || join(&browser, address));
    }
}

/// Copies in both directions until both have ended.
fn join(browser: &TcpStream, address: SocketAddr) -> io::Result<()> {
    let page = TcpStream::connect(address)?;
    browser.set_nodelay(true)?;
    page.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(|| copy(browser, &page));
        copy(&page, browser);
    });
    Ok(())
}

fn copy(mut from: &TcpStream, mut to: &TcpStream) {
    let ended = if io::copy(&mut from, &mut to).is_ok() { Shutdown::Write } else { Shutdown::Both };
    let _closed = to.shutdown(ended);
}
