//! Polls of filters whose release has another format.

use super::*;

/// Polls as a filter of this format, and returns the document.
async fn ask(fixture: &Fixture, kind: &str, after: u64, format: &str) -> Option<Bytes> {
    let mut request = poll(kind, after);
    let headers = request.headers_mut();
    headers.insert("x-ombre-node", "e1".parse().unwrap());
    headers.insert("x-ombre-format", format.parse().unwrap());
    let response = fixture.call(request).await;
    match response.status() {
        StatusCode::NOT_MODIFIED => None,
        status => {
            assert_eq!(status, StatusCode::OK);
            Some(read(response).await)
        }
    }
}

#[tokio::test]
async fn filter_of_another_format_gets_nothing() {
    let fixture = Fixture::new(Duration::from_millis(1));
    fixture.publish("a");
    for (kind, format) in [("policy", "2"), ("policy", "99"), ("decisions", "99")] {
        assert_eq!(
            ask(&fixture, kind, 0, format).await,
            None,
            "{kind} {format}"
        );
    }
    let reads = async || {
        let (_, list) = fixture.send("GET", "/v1/envoys", "").await;
        list["envoys"][0]["reads"].clone()
    };
    assert_eq!(reads().await, "nothing");
    let own = ombre_plan::document::FORMAT.to_string();
    let policy = ask(&fixture, "policy", 0, &own).await.unwrap();
    assert!(open(&policy).is_ok());
    assert_eq!(reads().await, "all");
}
