namespace ShardForge.Backup.ObjectStores;

/// <summary>The classification of an error from a vendor's client.</summary>
internal enum StoreErrorKind
{
    /// <summary>A permanent error, which a retry would not fix.</summary>
    Final,

    /// <summary>A transient error, such as a network failure or throttling.</summary>
    Transient,

    /// <summary>There is no such object, or no such upload.</summary>
    Absent,

    /// <summary>A precondition failed: the object already exists, or has been replaced since the first read.</summary>
    ConditionFailed,

    /// <summary>The object ends before the range that was asked for.</summary>
    RangeNotSatisfiable,
}

/// <summary>A classified error from a vendor's client.</summary>
/// <param name="Kind">The classification, which decides whether to retry.</param>
/// <param name="Cause">The store's error code, for the message. Its error text is never used, because it can quote requests.</param>
internal readonly record struct StoreError(StoreErrorKind Kind, string Cause)
{
    /// <summary>Classifies an error without a response from the store, such as a failure to connect or to obtain credentials.</summary>
    public static StoreError WithoutAnswer(Exception error)
    {
        for (Exception? cause = error; cause is not null; cause = cause.InnerException)
        {
            if (cause is OperationCanceledException or TimeoutException)
                return new StoreError(StoreErrorKind.Transient, "no answer in time");
            if (cause is HttpRequestException or IOException or System.Net.Sockets.SocketException)
                return new StoreError(StoreErrorKind.Transient, $"the connection failed ({cause.GetBaseException().Message.TrimEnd('.')})");
        }

        return new StoreError(StoreErrorKind.Final, error.GetType().Name);
    }

    /// <summary>Classifies a response by its HTTP status alone.</summary>
    public static StoreErrorKind KindOf(int status) => status switch
    {
        404 => StoreErrorKind.Absent,
        412 => StoreErrorKind.ConditionFailed,
        416 => StoreErrorKind.RangeNotSatisfiable,
        408 or 429 or 500 or 502 or 503 or 504 => StoreErrorKind.Transient,
        _ => StoreErrorKind.Final,
    };
}
