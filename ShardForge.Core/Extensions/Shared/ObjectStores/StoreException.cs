namespace ShardForge.Backup.ObjectStores;

/// <summary>A request that failed permanently or ran out of retries. Outside callers see it as an <see cref="IOException"/>.</summary>
internal sealed class StoreException : IOException
{
    /// <summary>E_ACCESSDENIED, by which a starting node tells a store that refuses it from one that is down.</summary>
    private const int AccessDenied = unchecked((int)0x80070005);

    public StoreException(StoreErrorKind kind, string message, Exception error)
        : base(message, error)
    {
        Kind = kind;
        if (kind == StoreErrorKind.Final)
            HResult = AccessDenied;
    }

    public StoreErrorKind Kind { get; }
}
