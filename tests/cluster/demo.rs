//! Tests `ci/demo` as a newcomer uses it, with the programs and the image of the tests. The steps in the browser are in
//! `agent/web/tests/demo.js`, which writes pictures of the overview and of the VM to `target/web`, and with
//! `TRILITH_BLESS=1` to `docs`.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use trilith_tests::artifact;
use trilith_tests::command::{run, sh};
use trilith_tests::quorums::PATIENCE;

/// Stops the demo, also after an error: its lab does not end with this process.
struct Running;

impl Drop for Running {
    fn drop(&mut self) {
        let _stopped = shell("ci/demo stop").and_then(|mut stop| run(&mut stop));
    }
}

#[test]
fn the_link_opens_on_the_host_and_the_vm_accepts_a_login() -> Result<()> {
    // A test that was killed leaves its demo.
    run(&mut shell("ci/demo stop")?)?;
    let _running = Running;
    let shown = start()?;
    let address = shown.lines().find_map(|line| line.split_once("web1 answers at "));
    let (_, address) = address.context("the demo shows no address")?;
    let list = run(&mut shell("ci/demo trilith vm list")?)?;
    ensure!(list.contains(address), "{list}");
    println!("{list}");
    // One command needs the secrets file and the folder of its caller, and one takes no cluster.
    let operator = "trilith cluster operator --name bob --output bob.pem && rm bob.pem";
    run(&mut shell(&format!(r#"top=$PWD; cd "$TRILITH_TARGET" && "$top/ci/demo" {operator}"#))?)?;
    run(&mut shell("ci/demo trilith vm schema")?)?;

    let login = shown.lines().find_map(|line| line.strip_suffix("log in to the VM"));
    let login = login.context("the demo shows no login")?.trim();
    let answer = run(&mut shell(&format!("{login} uname -sn"))?)?;
    ensure!(answer == "Linux web1\n", "{answer}");
    println!("`{login}` reaches {answer}");

    let (first, second) = (link(&shown)?, link(&run(&mut shell("ci/demo web")?)?)?);
    ensure!(first != second, "`ci/demo web` repeats the first link");
    let hosts = [guarded_host(&first)?, guarded_host(&second)?];
    browse(&first, address)?;

    run(&mut shell("ci/demo stop")?)?;
    let since = Instant::now();
    for host in &hosts {
        while !listeners(host)?.is_empty() {
            ensure!(since.elapsed() < PATIENCE, "{host} still listens");
            thread::sleep(Duration::from_millis(100));
        }
    }
    println!("`ci/demo stop` has closed both ports");
    Ok(())
}

/// A command line as a person types it in the repository. Its demo does not disturb one that the person has started.
fn shell(line: &str) -> Result<Command> {
    let programs = artifact::program("trilith-demo")?.with_file_name("");
    let mut command = Command::new("sh");
    command.args(["-c", line]).current_dir(artifact::repository()).stdin(Stdio::null());
    command.env("TRILITH_PROGRAMS", programs).env("TRILITH_IMAGE", artifact::image()?);
    command.env("TRILITH_TOOLS", artifact::tools()?);
    command.env("TRILITH_TARGET", artifact::target().join("demo-test"));
    Ok(command)
}

/// Runs the demo, and returns its output. Prints the lines meanwhile, without the secret of the link.
fn start() -> Result<String> {
    let mut demo = shell("ci/demo")?.stdout(Stdio::piped()).spawn()?;
    let mut shown = Vec::new();
    for line in BufReader::new(demo.stdout.take().context("no stdout")?).lines() {
        let line = line?;
        println!("{}", line.split('#').next().unwrap_or_default());
        shown.push(line);
    }
    ensure!(demo.wait()?.success(), "ci/demo has failed");
    Ok(shown.join("\n"))
}

/// The link in the last line of an output.
fn link(output: &str) -> Result<String> {
    let last = output.lines().next_back().map(str::trim).filter(|it| it.starts_with("http://"));
    Ok(last.context("the output does not end with a link")?.to_owned())
}

/// Checks that only this host reaches a link, and only with its secret. Returns its address and port.
fn guarded_host(link: &str) -> Result<String> {
    let parts = link.trim_start_matches("http://").split_once("/#token=");
    let (host, token) = parts.context("the link has no token")?;
    let found = listeners(host)?;
    ensure!(host.starts_with("127.0.0.1:") && found == [host], "{host}: {found:?}");
    let curl = "curl --silent --noproxy * --output /dev/null --write-out %{http_code}";
    let status = sh(&format!("{curl} http://{host}/v1/vms"))?;
    ensure!(status == "401", "a request without the secret gets {status}");
    ensure!(!sh("ps -eww -o args")?.contains(token), "the secret is on a command line");
    let log = fs::read_to_string(artifact::target().join("demo-test/lab/default/web.log"))?;
    ensure!(!log.contains(token), "the secret is in the log");
    println!("{host} listens on loopback only, and refuses a request without the secret");
    Ok(host.to_owned())
}

/// The addresses at which this host listens on the port of `host`.
fn listeners(host: &str) -> Result<Vec<String>> {
    let (_, port) = host.split_once(':').context("the link has no port")?;
    let lines = sh(&format!("ss --no-header --listening --tcp --numeric sport = :{port}"))?;
    Ok(lines.lines().filter_map(|it| it.split_whitespace().nth(3)).map(str::to_owned).collect())
}

/// Opens a link in Chromium, in the host's network.
fn browse(link: &str, address: &str) -> Result<()> {
    let mut node = Command::new("node");
    node.arg(artifact::repository().join("agent/web/tests/demo.js")).stdin(Stdio::piped());
    node.env("TRILITH_WEB_ADDRESS", address);
    let mut child = node.env("TRILITH_WEB_PICTURES", artifact::target().join("web")).spawn()?;
    child.stdin.take().context("no stdin")?.write_all(link.as_bytes())?;
    ensure!(child.wait()?.success(), "agent/web/tests/demo.js has failed");
    Ok(())
}
