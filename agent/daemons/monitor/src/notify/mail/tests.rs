use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::*;

/// The login of `a@x.test` with the token `t`.
const LOGIN: &str = "AUTH XOAUTH2 dXNlcj1hQHgudGVzdAFhdXRoPUJlYXJlciB0AQE=";

/// Serves one client, and returns whether it has sent a mail. No password is valid.
async fn serve(listener: TcpListener) -> bool {
    let (input, mut output) = listener.accept().await.unwrap().0.into_split();
    let (mut lines, mut is_data, mut has_mail) = (BufReader::new(input).lines(), false, false);
    output.write_all(b"220 test\r\n").await.unwrap();
    while let Ok(Some(line)) = lines.next_line().await {
        let answer = match line.as_str() {
            "." => "250 queued",
            _ if is_data => continue,
            "DATA" => "354 go on",
            LOGIN => "235 welcome",
            it if it.starts_with("EHLO") => "250-test\r\n250 AUTH PLAIN XOAUTH2",
            it if it.starts_with("AUTH") => "535 wrong password",
            it if it.contains("<gone@") => "550 no such user",
            _ => "250 ok",
        };
        (is_data, has_mail) = (line == "DATA", has_mail || line == ".");
        output.write_all(format!("{answer}\r\n").as_bytes()).await.unwrap();
    }
    has_mail
}

async fn mail(to: &[&str], account: Option<&str>, oauth: Option<String>) -> (Result<Sent>, bool) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = listener.local_addr().unwrap().to_string();
    let both = serde_json::json!([
        {"server": server, "encryption": "none", "from": "a@x.test", "to": to, "oauth": oauth},
        {"cluster": "attic", "headline": "All well", "resilience": "", "alerts": []},
    ]);
    let (to, message) = serde_json::from_value(both).unwrap();
    tokio::join!(Box::pin(send(&to, account, "n1", &message)), serve(listener))
}

#[tokio::test]
async fn a_refused_recipient_is_named_and_the_others_get_the_mail() {
    let (sent, has_mail) = mail(&["gone@x.test", "b@x.test"], None, None).await;
    assert!(sent.unwrap().unwrap().contains("refuses gone@x.test") && has_mail);
    let (sent, has_mail) = mail(&["gone@x.test"], None, None).await;
    assert!(!is_denied(&sent.unwrap_err()) && !has_mail);
}

#[tokio::test]
async fn a_wrong_password_is_told_from_other_failures() {
    assert!(is_denied(&mail(&["b@x.test"], Some("a:wrong"), None).await.0.unwrap_err()));
}

#[tokio::test]
async fn a_server_without_passwords_gets_a_token() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/token", listener.local_addr().unwrap());
    let tokens = tokio::spawn(async move {
        let (mut stream, mut request) = (listener.accept().await.unwrap().0, String::new());
        while !request.ends_with(".default") {
            request.push(stream.read_u8().await.unwrap().into());
        }
        let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 20\r\n\r\n{\"access_token\":\"t\"}";
        stream.write_all(answer).await.unwrap();
        request
    });
    let (sent, has_mail) = mail(&["b@x.test"], Some("id:a&b"), Some(url)).await;
    assert!(sent.unwrap().is_none() && has_mail);
    assert!(tokens.await.unwrap().contains("client_id=id&client_secret=a%26b"));
}
