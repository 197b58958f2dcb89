//! Two real S3 servers over HTTPS with a private authority, each with a bucket that has Object Lock. This needs no cluster.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use trilith_cluster::backups::Header;
use trilith_repository::{Bucket, Meter, Repository, S3, Store as _};
use trilith_tests::artifact;
use trilith_tests::command::{attempt, run};
use trilith_tests::network::Network;
use trilith_tests::quorums::{PATIENCE, within};
use trilith_tests::targets::{ACCOUNT, Server, TLS_PORT};
use trilith_types::backups::{Keep, REGION};

/// Creates an authority, and the certificate of a server on the loopback interface or at the lab's gateway.
pub(super) const CERTIFICATES: &str = "new='req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
    openssl $new -subj /CN=authority -keyout authority.key -out authority.pem
    openssl $new -subj /CN=store -keyout private.key -out public.crt -CA authority.pem -CAkey authority.key \
        -addext basicConstraints=CA:false -addext subjectAltName=IP:127.0.0.1,IP:10.30.0.254";

/// Creates the bucket `$1`, whose versions cannot be deleted for a day.
const LOCKED: &str = r#"rule='<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>'\
'<Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>'
    s3 -XPUT -H x-amz-bucket-object-lock-enabled:true "$1"
    s3 -XPUT -H "Content-MD5: $(printf %s "$rule" | openssl md5 -binary | base64)" -H content-type:text/xml -d "$rule" "$1?object-lock=""#;

/// Prints the answer to the deletion of a version in the bucket `$1`.
const DESTROY: &str = r#"id=$(s3 "$1?prefix=site%2Flab%2Fformat&versions=" | grep -oP '<Version>.*?<VersionId>\K[^<]+' | head -n 1)
    s3 --write-out '%{http_code}' -XDELETE "$1/site/lab/format?versionId=$id" || true"#;

#[test]
fn radosgw_keeps_the_past_from_an_intruder() -> Result<()> {
    keeps_the_past(Server::s3)
}

#[test]
fn minio_keeps_the_past_from_an_intruder() -> Result<()> {
    keeps_the_past(Server::minio)
}

fn keeps_the_past(start: fn(&Path) -> Result<Server>) -> Result<()> {
    let (_network, folder) = (Network::isolate()?, TempDir::new_in(artifact::target())?);
    let (at, bucket) =
        (|name: &str| folder.path().join(name), format!("https://127.0.0.1:{TLS_PORT}/backups"));
    let shell = |script: &str| {
        let options = "--silent --show-error --fail-with-body --noproxy '*' --cacert authority.pem";
        let signature = "--aws-sigv4 aws:amz:us-east-1:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD";
        let script =
            format!("s3() {{ curl {options} {signature} --user '{ACCOUNT}' \"$@\"; }}\n{script}");
        run(Command::new("sh").args(["-ec", &script, "-", &bucket]).current_dir(&folder))
    };
    shell(CERTIFICATES)?;
    let _server = start(folder.path())?;
    within(PATIENCE, || shell("s3 \"${1%backups}\"").map(drop))?;
    shell(LOCKED)?;
    let (url, authority) = (format!("{bucket}/site/lab"), fs::read_to_string(at("authority.pem"))?);
    let place = Bucket {
        url: &url,
        region: REGION,
        account: ACCOUNT,
        authority: Some(&authority),
        as_of: None,
    };
    fill(&Repository::open(Box::new(S3::new(place)?), "key", Meter::default())?)?;
    fs::write(at("key"), "key")?;
    fs::write(at("s3"), ACCOUNT)?;
    let open = |line: &str, succeeds: bool, expected: &str| {
        let mut open = Command::new(artifact::program("trilith")?);
        open.args(["backup", "open", &url, "--key=key", "--secret=s3"]).args(line.split(' '));
        let (success, text) = attempt(open.current_dir(&folder))?;
        ensure!(success == succeeds && text.contains(expected), "{line}: {text}");
        Ok(())
    };
    open("list", false, "cannot trust 127.0.0.1")?;
    open("--authority=authority.pem verify", true, "all backups are intact")?;

    let before = format!("--authority=authority.pem --as-of={}", next_second()?);
    intrude(&S3::new(place)?)?;
    let answer = shell(DESTROY)?;
    ensure!(answer.ends_with("403") || answer.contains("WORM"), "{answer}");
    open("--authority=authority.pem list", false, "the file `format` is damaged")?;
    open(&format!("{before} verify"), true, "all backups are intact")?;
    open(&format!("{before} extract _files site"), true, "letter")?;
    ensure!(fs::read(at("site/letter"))? == letter(8), "it is not the newest backup");
    Ok(())
}

/// A file of two blocks.
fn letter(number: u8) -> Vec<u8> {
    vec![number; 5 << 20]
}

/// Makes eight backups, of which six stay: more than `radosgw` lists at a time.
fn fill(repository: &Repository) -> Result<()> {
    for number in 1..=8 {
        let (series, job) = ("_files".into(), number.to_string());
        let mut round = repository.begin(Header {
            series,
            created: number.into(),
            job,
            schedule: None,
            vm: None,
            object: None,
        })?;
        round.add("letter", letter(number).as_slice())?;
        round.seal()?;
        repository.prune("_files", None, Keep { last: 6, ..Keep::default() })?;
    }
    ensure!(repository.survey()?.0.len() == 1 && repository.list(&["_files".into()])?.len() == 6);
    Ok(())
}

/// Waits for the beginning of a second, and returns it.
pub(super) fn next_second() -> Result<String> {
    let second = SystemTime::UNIX_EPOCH.elapsed()?.as_secs() + 1;
    let has_begun = || {
        (SystemTime::UNIX_EPOCH.elapsed()? > Duration::from_secs(second))
            .then_some(())
            .context("not yet")
    };
    within(PATIENCE, has_begun)?;
    Ok(run(Command::new("date").args(["--utc", "+%FT%TZ", &format!("--date=@{second}")]))?
        .trim()
        .into())
}

/// Deletes or overwrites all files, with the account of the cluster.
fn intrude(store: &S3) -> Result<()> {
    let files = store.walk("data").map(|it| Ok(it?.0)).collect::<Result<Vec<_>>>()?;
    ensure!(files.len() == 6 * 3, "the retention has left {files:#?}");
    store.remove(&files)?;
    store.remove(&store.walk("seals").map(|it| Ok(it?.0)).collect::<Result<Vec<_>>>()?)?;
    ensure!(!store.has(&files[0])? && store.has("format")?);
    Ok(store.put("format", b"pay us".into())?)
}
