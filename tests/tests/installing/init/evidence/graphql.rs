//! GraphQL's errors count wherever they are in a body.

use super::*;

const JSON: &str = "application/json";
const ERRORS: &str = r#"[{"message":"no database"}]"#;

fn answering(kind: &'static str, body: String) -> Router {
    Router::new().fallback(([("content-type", kind)], body))
}

mod long {
    use axum::http::StatusCode;
    use axum::routing::get;

    use super::*;

    const DATA: &str = r#"{"data":{"products":[{"name":"green tea"}]}}"#;
    const MISS: &str = r#"{"errors":[{"message":"PersistedQueryNotFound"}]}"#;

    #[tokio::test(flavor = "multi_thread")]
    async fn errors_of_a_deferred_fragment_roll_back() -> Result<()> {
        let build = |errors| {
            let head = "\r\n---\r\ncontent-type: application/json\r\n\r\n";
            let deferred = format!(r#"{{"incremental":[{{"errors":{errors}}}]}}"#);
            let body = format!("{head}{DATA}{head}{deferred}\r\n-----\r\n");
            answering("multipart/mixed; boundary=\"-\"", body)
        };
        let shop = Shop::start(build("[]"), build(ERRORS)).await?;
        let _load = shop.users(&Ask::new("POST", "/graphql"))?;
        shop.rolls_back("200 with GraphQL errors").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn misses_with_status_404_are_promoted() -> Result<()> {
        let kind = [("content-type", JSON)];
        let cold = get((StatusCode::NOT_FOUND, kind, MISS)).post((kind, DATA));
        let cold = Router::new().route("/graphql", cold);
        let shop = Shop::start(answering(JSON, DATA.to_owned()), cold).await?;
        let calls = (0..500).flat_map(|user| {
            // Each of the two connections gets both methods.
            ["GET", "POST", "POST"]
                .map(|method| Ask::new(method, "/graphql").header("x-user-id", user.to_string()))
        });
        let _load = shop.send(calls)?;
        shop.releases(0, "It failed 0 of")
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn build_without_its_persisted_queries_is_rolled_back() -> Result<()> {
        let [stable, candidate] = [DATA, MISS].map(|body| answering(JSON, body.to_owned()));
        let shop = Shop::start(stable, candidate).await?;
        let _load = shop.users(&Ask::new("POST", "/graphql"))?;
        shop.rolls_back("200 with GraphQL errors").await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn errors_at_the_end_of_a_large_batch_roll_back() -> Result<()> {
        let data = json!({ "text": "a".repeat(100_000) });
        let build = |errors| {
            let batch = format!(r#"[{{"data":{{}}}},{{"data":{data},"errors":{errors}}}]"#);
            answering(JSON, batch)
        };
        let shop = Shop::start(build("null"), build(ERRORS)).await?;
        let accept = "application/json, application/graphql-response+json";
        let _load = shop.users(&Ask::new("POST", "/").header("accept", accept))?;
        shop.rolls_back("POST / -> 200 with GraphQL errors").await
    }
}
