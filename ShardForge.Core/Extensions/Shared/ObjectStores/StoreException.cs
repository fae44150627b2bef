namespace ShardForge.Backup.ObjectStores;

/// <summary>A request that failed permanently or ran out of retries. Outside callers see it as an <see cref="IOException"/>.</summary>
internal sealed class StoreException(StoreErrorKind kind, string message, Exception error) : IOException(message, error)
{
    public StoreErrorKind Kind { get; } = kind;
}
