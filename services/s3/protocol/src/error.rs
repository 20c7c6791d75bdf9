//! Maps the errors of the object store to S3's error codes.

mod details;

use http::{HeaderMap, StatusCode};
use quorate_files::Error;
use s3s::{S3Error, S3ErrorCode as Code, S3Result};

pub use details::{Detailed, add_details, add_details_of_object, invalid_argument, of_library, to_document};

/// Converts an error of the object store. Every transient error becomes a 503, which SDKs retry.
pub fn from_files(error: Error) -> S3Error {
    let code = match error {
        Error::NoSuchBucket => Code::NoSuchBucket,
        Error::BucketExists => Code::BucketAlreadyOwnedByYou,
        Error::BucketNotEmpty => Code::BucketNotEmpty,
        Error::TooManyBuckets | Error::NoDescriptors | Error::NoThreads => Code::TooManyBuckets,
        Error::NoSuchKey => Code::NoSuchKey,
        Error::NoSuchVersion => Code::NoSuchVersion,
        Error::NoSuchUpload => Code::NoSuchUpload,
        Error::InvalidPart => Code::InvalidPart,
        Error::PreconditionFailed => Code::PreconditionFailed,
        Error::Overlap | Error::TooLarge => Code::InvalidRequest,
        Error::InvalidKey | Error::ListingExpired => Code::InvalidArgument,
        Error::Full | Error::IndexFull => {
            return custom("InsufficientStorage", StatusCode::INSUFFICIENT_STORAGE, error.to_string());
        }
        Error::Locked => Code::AccessDenied,
        Error::NoLock => {
            return S3Error::with_message(
                Code::InvalidRequest,
                "Bucket is missing Object Lock Configuration",
            );
        }
        Error::LockNeedsVersioning => Code::InvalidBucketState,
        Error::QuotaExceeded => return custom("QuotaExceeded", StatusCode::FORBIDDEN, error.to_string()),
        Error::TokenReused => {
            return custom("IdempotencyParameterMismatch", StatusCode::BAD_REQUEST, error.to_string());
        }
        Error::ReservedName => Code::InternalError,
        Error::Overloaded => Code::SlowDown,
        Error::UploadExpired
        | Error::Unreadable
        | Error::IndexDamaged
        | Error::Unavailable
        | Error::OutcomeUnknown
        | Error::Restoring
        | Error::NotHere => Code::ServiceUnavailable,
        Error::NotAllUpgraded => Code::NotImplemented,
        Error::Damaged | Error::HoldExpired | Error::Unconfirmed | Error::UnexpectedResponse => {
            Code::InternalError
        }
    };
    S3Error::with_message(code, error.to_string())
}

/// Returns an error with a code that `s3s` does not know.
pub fn custom(code: &'static str, status: StatusCode, message: impl Into<String>) -> S3Error {
    let mut error = S3Error::with_message(Code::Custom(code.into()), message.into());
    error.set_status_code(status);
    error
}

pub fn with_headers(mut error: S3Error, headers: HeaderMap) -> S3Error {
    error.set_headers(headers);
    error
}

pub trait OrS3<T> {
    fn or_s3(self) -> S3Result<T>;
}

impl<T> OrS3<T> for Result<T, Error> {
    fn or_s3(self) -> S3Result<T> {
        self.map_err(from_files)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_pass_is_retried_and_a_full_disk_is_not() {
        let status = |error| from_files(error).status_code().map(|status| status.as_u16());
        for error in [Error::OutcomeUnknown, Error::Unavailable, Error::Overloaded, Error::UploadExpired] {
            assert_eq!(status(error), Some(503), "{error:?}");
        }
        assert_eq!(status(Error::Full), Some(507));
    }
}
