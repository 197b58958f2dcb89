use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::{Bucket, S3, Store as _};

/// A store whose server answers with a status and a body, or else stays silent. It gets the head of each request in lower case.
fn store(
    patience: Duration,
    answer: impl Fn(&str) -> Option<(u16, &'static str)> + Send + 'static,
) -> S3 {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/bucket/site", server.local_addr().unwrap());
    thread::spawn(move || {
        let mut waiting = Vec::new();
        for mut client in server.incoming().flatten().map(BufReader::new) {
            let lines = (&mut client).lines().map_while(Result::ok).take_while(|it| !it.is_empty());
            let head = lines.collect::<Vec<_>>().join("\n").to_lowercase();
            let length =
                head.lines().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            client.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
            let Some((status, body)) = answer(&head) else {
                waiting.push(client);
                continue;
            };
            let head = format!(
                "HTTP/1.1 {status} -\r\nconnection: close\r\netag: a\r\ncontent-length: {}",
                body.len()
            );
            let _may_have_left = write!(client.get_mut(), "{head}\r\n\r\n{body}");
        }
    });
    let bucket = Bucket { url: &url, region: "here", account: "a:b", ..Bucket::default() };
    S3::with_patience(bucket, patience).unwrap()
}

const EMPTY: &str = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn each_kind_of_request_outlasts_ten_seconds_of_503() {
    let begin = Instant::now();
    let store = store(PATIENCE, move |head| match head {
        _ if begin.elapsed() < Duration::from_secs(10) => Some((503, "")),
        _ if head.starts_with("post") => Some((200, "<DeleteResult/>")),
        _ => Some((200, EMPTY)),
    });
    thread::scope(|scope| {
        scope.spawn(|| store.put("file", vec![1]).unwrap());
        scope.spawn(|| store.get("file").unwrap());
        scope.spawn(|| store.remove(&["file".into()]).unwrap());
        assert_eq!(store.walk("seals").count(), 0);
    });
}

#[test]
fn a_silent_server_is_asked_twice() {
    let requests = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&requests);
    let store = store(Duration::from_secs(6), move |_| {
        *counted.lock().unwrap() += 1;
        None
    });
    assert_eq!(
        (store.get("file").unwrap_err().kind(), *requests.lock().unwrap()),
        (ErrorKind::TimedOut, 2)
    );
}

#[test]
fn a_page_of_a_proxy_is_no_empty_list_and_no_missing_file() {
    for page in ["<html/>", "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"]
    {
        let store = store(PATIENCE, move |_| Some((200, page)));
        assert!(
            store.walk("seals").next().unwrap().unwrap_err().to_string().contains("no valid list")
        );
        assert!(store.folders("seals").is_err());
    }
    let missing =
        |body| store(PATIENCE, move |_| Some((404, body))).has("file").map_err(|it| it.kind());
    assert_eq!(missing("<Error><Code>NoSuchKey</Code></Error>"), Ok(false));
    assert_eq!(missing("<Error><Code>NoSuchBucket</Code></Error>"), Err(ErrorKind::InvalidInput));
    assert_eq!(missing("<html/>"), Err(ErrorKind::Other));
}

#[test]
fn files_have_a_checksum_for_object_lock_and_errors_have_the_message_of_the_server() {
    let store = store(PATIENCE, |head| match head {
        _ if head.contains("\nx-amz-checksum-sha256: ") => Some((200, "")),
        _ => Some((
            400,
            "<Error><Code>InvalidRequest</Code><Message>Send a checksum</Message></Error>",
        )),
    });
    store.put("file", vec![1]).unwrap();
    let error = store.get("file").unwrap_err().to_string();
    assert_eq!(error, "the S3 store answers 400 Bad Request \"InvalidRequest Send a checksum\"");
}

#[test]
fn files_are_deleted_one_by_one_if_the_store_knows_no_other_way() {
    let deleted = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&deleted);
    let store = store(PATIENCE, move |head| {
        let path = head.strip_prefix("delete ").and_then(|it| it.split(' ').next());
        noted.lock().unwrap().extend(path.map(str::to_owned));
        Some((if path.is_some() { 204 } else { 501 }, ""))
    });
    store.remove(&["a".into(), "b".into()]).unwrap();
    assert_eq!(*deleted.lock().unwrap(), ["/bucket/site/a", "/bucket/site/b"]);
}

#[test]
fn a_store_that_refuses_checksums_gets_none_after_the_first() {
    let refused = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&refused);
    let store = store(PATIENCE, move |head| {
        let has_checksum = head.contains("\nx-amz-checksum-");
        *counted.lock().unwrap() += u8::from(has_checksum);
        Some((if has_checksum { 400 } else { 200 }, ""))
    });
    (0..2).for_each(|_| store.put("file", vec![1]).unwrap());
    assert_eq!(*refused.lock().unwrap(), 1);
}

#[test]
fn a_listing_may_take_longer_than_a_small_file() {
    let store = store(Duration::from_secs(3), |_| {
        let (_open, never) = std::sync::mpsc::channel::<()>();
        never.recv_timeout(Duration::from_secs(4)).err().map(|_| (200, EMPTY))
    });
    assert!(store.walk("seals").next().is_none());
    assert_eq!(store.get("file").unwrap_err().kind(), ErrorKind::TimedOut);
}
