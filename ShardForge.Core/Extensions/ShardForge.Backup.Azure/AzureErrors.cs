using Azure;
using ShardForge.Backup.ObjectStores;

namespace ShardForge.Backup;

/// <summary>Classifies the errors of the Azure Blob Storage client.</summary>
internal static class AzureErrors
{
    public static StoreError Explain(Exception error)
    {
        // The client aggregates the errors of all its attempts, and the last one decides.
        if (error is AggregateException { InnerExceptions: [.., Exception last] })
            return Explain(last);
        if (error is not RequestFailedException { Status: not 0 } answer)
            return StoreError.WithoutAnswer(error);
        StoreErrorKind kind = answer.ErrorCode switch
        {
            "ContainerNotFound" => StoreErrorKind.Final,
            "BlobAlreadyExists" => StoreErrorKind.ConditionFailed,
            _ => StoreError.KindOf(answer.Status),
        };
        return new StoreError(kind, $"{answer.ErrorCode ?? "an error"} ({answer.Status})");
    }
}
