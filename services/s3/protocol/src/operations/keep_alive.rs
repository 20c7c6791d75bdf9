//! Keeps the connection alive while a slow copy of an object runs. Clients give up on a silent connection,
//! so, as in S3, the status 200 is sent before the result is known. The body begins with space characters,
//! which are sent while the copy runs. It ends with the result or with an `<Error>` element; SDKs check for
//! that element. The result's headers cannot be sent, because the response has already begun.
//!
//! Once the status is sent, the copy's `Future` is polled only when the response body is polled. So the copy
//! stops if the client disconnects.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryFutureExt, stream};
use http::Extensions;
use http_body::Frame;
use http_body_util::StreamBody;
use s3s::{Body, S3Response, S3Result};

use super::answer::DECLARATION;
use crate::error::to_document;
use crate::exchange::Exchange;
use crate::text::{escape_controls, set_header};

const INTERVAL: Duration = Duration::from_secs(1);

type Answer = S3Result<S3Response<Body>>;

/// Returns the answer of `work` unchanged if it ends before `delay`. Otherwise returns a response whose body
/// sends spaces until `work` ends. The request's memory reservation, which is in `held`, is released only
/// when `work` ends.
pub async fn keep_alive(
    work: impl Future<Output = Answer> + Send + 'static,
    held: Extensions,
    delay: impl Future,
) -> Answer {
    let exchange = held.get::<Arc<Exchange>>().cloned();
    let mut work = Box::pin(async move {
        let _held = held;
        work.await
    });
    tokio::select! {
        biased;
        answer = &mut work => return answer,
        _ = delay => {}
    }
    let work = work.map_err(move |error| match exchange {
        Some(exchange) => exchange.conclude(error),
        None => error,
    });
    let rest = stream::unfold(Some(work), |work| async {
        let mut work = work?;
        Some(match tokio::time::timeout(INTERVAL, &mut work).await {
            Ok(answer) => (root_element(answer), None),
            Err(_) => (Bytes::from_static(b" "), Some(work)),
        })
    });
    let pieces = stream::iter([Bytes::from_static(DECLARATION.as_bytes())]).chain(rest);
    let frames = pieces.map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
    let mut response = S3Response::new(Body::http_body_unsync(StreamBody::new(frames)));
    set_header(&mut response.headers, "content-type", "application/xml");
    Ok(response)
}

fn root_element(answer: Answer) -> Bytes {
    let xml = match answer {
        Ok(response) => response.output.bytes(),
        Err(error) => Some(to_document(&error)),
    };
    let xml = xml.unwrap_or(Bytes::from_static(b"<Error><Code>InternalError</Code></Error>"));
    let root = xml.strip_prefix(DECLARATION.as_bytes()).unwrap_or(&xml);
    escape_controls(root).unwrap_or_else(|| root.to_vec()).into()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use s3s::dto::CopyObjectResult;
    use s3s::s3_error;
    use tokio::sync::oneshot;

    use super::*;
    use crate::operations::answer::answer;

    #[tokio::test]
    async fn a_quick_failure_keeps_its_status() {
        let work = async {
            tokio::task::yield_now().await;
            Err(s3_error!(NoSuchKey))
        };
        let error = keep_alive(work, Extensions::new(), pending::<()>()).await.map(drop).unwrap_err();
        assert_eq!(error.status_code(), Some(http::StatusCode::NOT_FOUND));
    }

    #[tokio::test]
    async fn slow_work_sends_spaces_and_then_its_result_or_its_error() {
        for (result, last) in [
            (answer(&CopyObjectResult::default()), "<CopyObjectResult></CopyObjectResult>"),
            (
                Err(s3_error!(SlowDown, "a\u{1}")),
                "<Error><Code>SlowDown</Code><Message>a\u{fffd}</Message></Error>",
            ),
        ] {
            let (end, work) = oneshot::channel();
            let (lease, mut held) = (Arc::new(()), Extensions::new());
            held.insert(lease.clone());
            let mut body = keep_alive(async { work.await.unwrap() }, held, ready(())).await.unwrap().output;
            assert_eq!(body.next().await.unwrap().unwrap(), DECLARATION);
            assert_eq!(body.next().await.unwrap().unwrap(), " ");
            assert_eq!(Arc::strong_count(&lease), 2);
            assert!(end.send(result).is_ok());
            assert_eq!(body.next().await.unwrap().unwrap(), last);
            assert!(body.next().await.is_none());
        }
    }
}
