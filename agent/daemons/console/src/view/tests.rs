//! Renders screens in the sizes of a serial terminal and of a larger one.

use std::fmt::Write as _;

use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::{Buffer, Cell};
use trilith_golden::check_file;
use trilith_types::yaml;

use super::*;

const SIZES: [(u16, u16); 2] = [(80, 24), (132, 43)];

/// Draws a screen in both sizes and compares it with the golden files.
fn golden(name: &str, mut screen: Screen) {
    for (columns, rows) in SIZES {
        let mut terminal = Terminal::new(TestBackend::new(columns, rows)).unwrap();
        terminal.draw(|frame| draw(frame, &mut screen)).unwrap();
        let text: Vec<String> = (0..rows).map(|row| line(&terminal, columns, row)).collect();
        let text = text.join("\n") + "\n";
        check_file(format!("agent/daemons/console/screens/{name}-{columns}x{rows}.txt"), &text);
    }
}

/// Draws the cells of a terminal as SVG, each 9 by 18 pixels.
fn picture(buffer: &Buffer) -> String {
    let width = buffer.area.width * 9 + 20;
    let height = buffer.area.height * 18 + 20;
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}' font-family='monospace' font-size='15'>\n\
         <rect width='{width}' height='{height}' fill='#111'/>\n"
    );
    for (row, cells) in buffer.content.chunks(usize::from(buffer.area.width)).enumerate() {
        let mut column = 0;
        for run in cells.chunk_by(|left, right| left.style() == right.style()) {
            draw_run(&mut svg, run, 10 + column * 9, 10 + row * 18);
            column += run.len();
        }
    }
    svg + "</svg>\n"
}

/// Draws neighbouring cells of one style. `left` and `top` are in pixels.
fn draw_run(svg: &mut String, run: &[Cell], left: usize, top: usize) {
    let mut colour = match run[0].fg {
        Color::Red => "#f66",
        Color::Green => "#6d6",
        Color::Yellow => "#ed5",
        _ => "#ddd",
    };
    if run[0].modifier.contains(Modifier::REVERSED) {
        let width = run.len() * 9;
        writeln!(svg, "<rect x='{left}' y='{top}' width='{width}' height='18' fill='{colour}'/>")
            .unwrap();
        colour = "#111";
    }
    let symbols: String = run.iter().map(Cell::symbol).collect();
    let length = symbols.trim_end().chars().count() * 9;
    if length > 0 {
        // SVG collapses ordinary spaces.
        let text =
            symbols.trim_end().replace('&', "&amp;").replace('<', "&lt;").replace(' ', "\u{a0}");
        let place = format!("x='{left}' y='{}' textLength='{length}'", top + 14);
        writeln!(svg, "<text {place} fill='{colour}'>{text}</text>").unwrap();
    }
}

fn line(terminal: &Terminal<TestBackend>, columns: u16, row: u16) -> String {
    let cell = |column| terminal.backend().buffer()[(column, row)].symbol().to_owned();
    (0..columns).map(cell).collect::<String>().trim_end().to_owned()
}

fn status(text: &str) -> NodeStatus {
    yaml::from_str(text).unwrap()
}

fn subjects(last: &str) -> String {
    let good =
        "has_converged: true, has_settled: true, steps_applied: 0, passes: 0, last_pass_us: 0";
    format!(
        "
version: 0.1.0
node: {{cluster: home, id: 1, name: hv1}}
bundle: {{source: /run/trilith/bundle.yaml, problems: []}}
addresses: [192.168.1.11, 'fd00::b']
peers: {{hv2: {{since: 1795264175}}, hv3: {{since: 1795264175, silent: '10.0.0.3:29810: no answer'}}}}
subjects:
  ceph: {{state: converged, since: 1795264175, {good}, details: {{role: leader, leader: hv1,
    members: {{hv1: leader, hv2: peon, hv3: out of the quorum}}}}}}
  network: {{state: converged, since: 1795264170, {good}}}
  patroni: {{state: waiting, on: 'ZooKeeper on this node', since: 1795264172, {good}}}
  services: {{state: running, since: 1795264171, {good}}}
  zookeeper: {{{last}, since: 1795264171, {good}}}
"
    )
}

fn shows(text: &str) -> Screen {
    let mut screen = Screen::default();
    screen.set_status(status(text));
    screen
}

#[test]
fn the_status_page_shows_a_degraded_subject() {
    let reason = "state: degraded, problems: [{object: hv3, reason: 'its agent does not answer; two of three are enough \
        for the quorum, and one more loss would end it: look at its power, its cables and its console'}]";
    golden("degraded", shows(&subjects(reason)));
}

#[test]
fn the_status_page_shows_that_the_agent_does_not_answer() {
    let mut screen = shows(&subjects("state: retry, error: 'the bus is away', at: 0"));
    screen
        .set_silent("cannot connect to /run/trilith/agent.sock: No such file or directory".into());
    golden("silent", screen);
}

#[test]
fn the_status_page_of_an_unassigned_machine_shows_its_hardware() {
    let seen = "  - id: 1\n    match:\n      macs: [52:54:00:00:63:01]\n      serial: unknown";
    let text = format!(
        "{{version: 0.1.0, node: null, bundle: {{source: null, problems: []}}, subjects: {{}}, sighting: {seen:?}}}"
    );
    golden("unknown", shows(&text));
}

#[test]
fn the_status_page_shows_an_installation() {
    let text = subjects("state: waiting, on: the node bundle");
    let says = "installing on sda (500 GB, FAST 500, serial S1): copying the release: 40 %";
    golden("installing", shows(&format!("{text}installation: {says:?}\n")));
    let says = "not installed\n  system_disk: 2 disks fit the rule: sda, sdb; write a rule that only one fits, such as \
        its serial\n  sda: 500 GB, FAST 500, serial S1, blank: it fits\n  sdb: 500 GB, FAST 500, serial S2, gpt ext4: \
        it fits\n  sdz: 1.5 GB, STICK, serial USB1, blank: the machine was started from it";
    golden("not-installed", shows(&format!("{text}installation: {says:?}\n")));
}

#[test]
fn the_journal_is_shown_from_its_end() {
    let mut screen = shows(&subjects("state: converged"));
    screen.turn(Page::Logs);
    screen.add_lines(
        (1..=60).map(|number| format!("2026-11-21T11:54:02Z test[1]: {number}")).collect(),
    );
    golden("logs", screen);
}

#[test]
fn a_reboot_needs_a_confirmation() {
    let mut screen = shows(&subjects("state: converged"));
    screen.turn(Page::Reboot);
    golden("reboot", screen);
}

#[test]
fn keys_switch_pages_and_only_y_confirms_a_reboot() {
    use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

    use crate::keys::{Action, press};

    let key = |letter| KeyEvent::new(KeyCode::Char(letter), KeyModifiers::NONE);
    let mut screen = shows(&subjects("state: converged"));
    for (letter, page) in
        [('l', Page::Logs), ('n', Page::Net), ('d', Page::Disks), ('s', Page::Status)]
    {
        assert_eq!(press(&mut screen, key(letter)), Action::Turn(page));
        screen.turn(page);
    }
    assert_eq!(press(&mut screen, key('y')), Action::Nothing);
    assert_eq!(press(&mut screen, key('r')), Action::Turn(Page::Reboot));
    screen.turn(Page::Reboot);
    assert_eq!(press(&mut screen, key('n')), Action::Turn(Page::Status));
    assert_eq!(press(&mut screen, key('y')), Action::Reboot);
    let ctrl_l = KeyEvent::new(KeyCode::Char('l'), KeyModifiers::CONTROL);
    screen.turn(Page::Status);
    assert_eq!(press(&mut screen, ctrl_l), Action::Repaint);
}

#[test]
fn the_state_of_the_cluster_comes_first() {
    let overview = "
cluster: home
headline: '1 problem: hv3 does not answer'
resilience: {safe: false, text: 'hv1 and hv2 must not fail: ZooKeeper and Ceph would stop.'}
attention: [{id: node-hv3, urgency: risk, cause: silent, text: hv3 does not answer, since: 1795264175,
  consequence: VMs and OSDs there are unavailable, help: check power and network of hv3}]
nodes: []
quorums: []
rollout: {state: idle}
older_bundles: []";
    let cluster = Some(Cluster::of(yaml::from_str(overview).unwrap()));
    let mut screen = Screen { cluster, ..shows(&subjects("state: converged")) };
    let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
    terminal.draw(|frame| draw(frame, &mut screen)).unwrap();
    check_file("docs/console.svg", &picture(terminal.backend().buffer()));
    golden("cluster", screen);
}
