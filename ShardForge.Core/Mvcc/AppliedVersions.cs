namespace ShardForge.Mvcc;

/// <summary>Counts the versions that a replica applies. The apply loop writes, and any thread reads.</summary>
internal sealed class AppliedVersions
{
    private long _count;
    private ulong _newest;

    public long Count => Volatile.Read(ref _count);

    /// <summary>The highest commit timestamp. Read after <see cref="Count"/>, it covers all versions that were counted.</summary>
    public Timestamp Newest => new(Volatile.Read(ref _newest));

    public void Note(ReadOnlySpan<byte> engineKey)
    {
        Volatile.Write(ref _newest, Math.Max(_newest, MvccKey.ReadSuffix(engineKey[^MvccKey.SuffixBytes..]).Value));
        Volatile.Write(ref _count, _count + 1);
    }
}
