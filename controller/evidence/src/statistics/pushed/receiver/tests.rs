//! The service over the real server: HTTP/2 on the address for polls.

use std::path::Path;

use ombre_access::rules::{AccessRules, Member};
use ombre_access::token::TokenHash;
use ombre_access::{Access, Principal, Role};
use ombre_listen::http::{HttpLimits, serve};
use ombre_listen::{BoundListener, ListenerKind};
use ombre_runtime::audit::Audit;
use ombre_runtime::store::access::StoreAccess;
use ombre_tests::statistics::Message;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint};

use super::*;

struct Fixture {
    statistics: Arc<PushedStatistics>,
    client: MetricsServiceClient<Channel>,
    _stop: watch::Sender<bool>,
}

async fn fixture() -> Fixture {
    let member = |name: &str, role| Member {
        principal: Arc::new(Principal::of_all_services(name, role)),
        tokens: vec![TokenHash::of(name.as_bytes())],
        certificate: None,
    };
    let members = vec![member("edge", Role::Envoy), member("ann", Role::Operator)];
    let receiver = Receiver {
        statistics: Arc::default(),
        access: GrpcAccess {
            store: Arc::new(StoreAccess::new(Path::new("none"), Arc::default())),
            access: Arc::new(Access::new(AccessRules {
                members,
                ..AccessRules::default()
            })),
            audit: Audit::default(),
            action: "push",
        },
        clock: Clock::start(),
    };
    let statistics = Arc::clone(&receiver.statistics);
    let any = "127.0.0.1:0".parse().unwrap();
    let listener = BoundListener::plain(ListenerKind::Delivery, any).unwrap();
    let address = listener.address().unwrap();
    let (stop, stopped) = watch::channel(false);
    tokio::spawn(serve(
        listener,
        receiver.router(),
        HttpLimits::default(),
        stopped,
    ));
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    Fixture {
        statistics,
        client: MetricsServiceClient::new(endpoint.connect().await.unwrap()),
        _stop: stop,
    }
}

impl Fixture {
    async fn push(&mut self, token: Option<&str>, message: Message) -> Result<(), Status> {
        let mut request = tonic::Request::new(message.build());
        if let Some(token) = token {
            let token = format!("Bearer {token}").parse().unwrap();
            request.metadata_mut().insert("authorization", token);
        }
        self.client.export(request).await.map(drop)
    }

    fn nodes(&self) -> Vec<String> {
        self.statistics
            .table
            .lock()
            .envoys
            .keys()
            .cloned()
            .collect()
    }
}

#[tokio::test]
async fn only_envoys_push() {
    let mut fixture = fixture().await;
    for (token, expected) in [
        (None, Some(Code::Unauthenticated)),
        (Some("unknown"), Some(Code::Unauthenticated)),
        (Some("ann"), Some(Code::PermissionDenied)),
        (Some("edge"), None),
    ] {
        let pushed = fixture.push(token, Message::of("e1", 1)).await;
        assert_eq!(
            pushed.err().map(|status| status.code()),
            expected,
            "{token:?}"
        );
        assert_eq!(fixture.nodes().is_empty(), expected.is_some(), "{token:?}");
    }
    assert_eq!(fixture.nodes(), ["e1"]);
}

#[tokio::test]
async fn message_that_is_too_large_or_wrong_is_refused() {
    let mut fixture = fixture().await;
    let long = "x".repeat(1 << 20);
    let mut large = Message::of("e1", 1);
    for _ in 0..17 {
        large = large.counter(&long, 1);
    }
    let refused = fixture.push(Some("edge"), large).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange, "{refused}");
    let nameless = fixture.push(Some("edge"), Message::of("", 1)).await;
    let nameless = nameless.unwrap_err();
    assert_eq!(nameless.code(), Code::InvalidArgument);
    assert!(
        nameless.message().contains("attribute `node`"),
        "{nameless}"
    );
    assert!(fixture.nodes().is_empty());
    fixture
        .push(Some("edge"), Message::of("e1", 1))
        .await
        .unwrap();
}

#[test]
fn certificate_allows_only_its_own_node() {
    let names: CertificateNames = ["e1".to_owned()].into_iter().collect();
    let peer = Peer::Network {
        certificate: Some(Arc::new(names)),
    };
    let mut extensions = tonic::Extensions::new();
    assert!(certificate(&extensions).is_none());
    extensions.insert(peer);
    let names = certificate(&extensions).unwrap();
    assert!(names.allow("e1") && !names.allow("e2"));
}
