using System.Net;
using Amazon.Runtime;
using ShardForge.Backup.ObjectStores;

namespace ShardForge.Backup;

/// <summary>Classifies the errors of the Amazon S3 client.</summary>
internal static class S3Errors
{
    public static StoreError Explain(Exception error)
    {
        if (error is not AmazonServiceException { StatusCode: >= HttpStatusCode.Continue } answer)
            return StoreError.WithoutAnswer(error);
        int status = (int)answer.StatusCode;
        StoreErrorKind kind = answer.ErrorCode switch
        {
            "NoSuchBucket" => StoreErrorKind.Final,
            "SlowDown" or "RequestTimeout" or "InternalError" => StoreErrorKind.Transient,

            // A concurrent conditional write is in progress; the retry will show whether the object exists.
            "ConditionalRequestConflict" or "OperationAborted" => StoreErrorKind.Transient,
            _ => StoreError.KindOf(status),
        };
        string code = string.IsNullOrEmpty(answer.ErrorCode) ? answer.StatusCode.ToString() : answer.ErrorCode;
        return new StoreError(kind, $"{code} ({status})");
    }
}
