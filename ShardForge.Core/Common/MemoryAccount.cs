namespace ShardForge.Common;

/// <summary>Counts the estimated bytes that many owners hold against one limit. It allocates nothing. Safe for concurrent use.</summary>
internal sealed class MemoryAccount(long bytesMax)
{
    private long _bytes;

    /// <summary>The limit, or <see cref="long.MaxValue"/> if the bytes are only counted.</summary>
    public long BytesMax => bytesMax;

    public long Bytes => Volatile.Read(ref _bytes);

    public Reservation Reserve() => new(this);

    /// <summary>One owner's bytes. The finalizer returns those of an owner that was dropped, such as a forgotten transaction.</summary>
    internal sealed class Reservation(MemoryAccount account) : IDisposable
    {
        private long _bytes;

        ~Reservation() => Resize(0);

        public long Bytes => Volatile.Read(ref _bytes);

        /// <summary>Sets the owner's bytes, even above the limit.</summary>
        /// <returns>Whether all owners together are within the limit.</returns>
        public bool Resize(long bytes) =>
            Interlocked.Add(ref account._bytes, bytes - Interlocked.Exchange(ref _bytes, bytes)) <= account.BytesMax;

        public void Dispose()
        {
            Resize(0);
            GC.SuppressFinalize(this);
        }
    }
}
