//! Answers `trilith apply` for simulated nodes, each at its address and with its certificate. They have the status of node 4, and do
//! not read a new bundle. Like a real node, each refuses to keep one after the time of its trial.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use trilith_config::operators::{PORT, addresses};
use trilith_protocol::configuration::{KEEP, Offer, PATH, TRIAL};
use trilith_tests::command::run;
use trilith_tests::lab::Lab;

/// Listens for these nodes in the operator's network.
pub(super) async fn start(lab: &Lab, ids: &[u16]) -> Result<()> {
    let (secrets, file) = (lab.cluster().secrets()?, lab.cluster().text()?);
    let status = Bytes::from(serde_json::to_vec(&lab.node("n4")?.status()?)?);
    for id in ids {
        let address = addresses(lab.cluster().node(*id)?)[0];
        run(lab.outside("ip").args(["route", "add", "local", &address.to_string(), "dev", "lo"]))?;
        let identity = &secrets["nodes"][usize::from(*id)]["identity"];
        let pem = |name: &str| {
            identity[name].as_str().map(str::as_bytes).context("a node has no certificate")
        };
        let builder = ServerConfig::builder_with_provider(default_provider().into());
        let tls =
            builder.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(
                vec![CertificateDer::from_pem_slice(pem("certificate")?)?],
                PrivateKeyDer::from_pem_slice(pem("key")?)?,
            )?;
        let configuration =
            json!({"node": id, "edition": "0", "cluster_file": file, "secrets": ""});
        let routes = routes(configuration.to_string().into(), status.clone());
        tokio::spawn(serve(
            TcpListener::bind((address, PORT)).await?,
            Arc::new(tls).into(),
            routes,
        ));
    }
    Ok(())
}

fn routes(configuration: Bytes, status: Bytes) -> Router {
    let end = Arc::new(OnceLock::new());
    let (set, answer) = (Arc::clone(&end), configuration.clone());
    let offer = move |Json(offer): Json<Offer>| async move {
        set.get_or_init(|| Instant::now() + Duration::from_secs(offer.delay + TRIAL));
        answer
    };
    let keep = move |_: Bytes| async move {
        if end.get().is_some_and(|end| Instant::now() < *end) {
            StatusCode::OK
        } else {
            StatusCode::GONE
        }
    };
    Router::new()
        .route(PATH, get(configuration).post(offer))
        .route(KEEP, post(keep))
        .route("/v1/status", get(status))
}

async fn serve(listener: TcpListener, tls: TlsAcceptor, routes: Router) -> Result<!> {
    loop {
        let (stream, _) = listener.accept().await?;
        let (stream, service) = (tls.accept(stream), TowerToHyperService::new(routes.clone()));
        tokio::spawn(async move {
            anyhow::Ok(
                http1::Builder::new()
                    .serve_connection(TokioIo::new(stream.await?), service)
                    .await?,
            )
        });
    }
}
