using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// Writes tombstones for expired values (R27), so that change feeds report the expiry and the space is reclaimed as for any delete.
/// </summary>
/// <remarks>
/// <code>
/// key    the replica-local key number 4, once a value that expires was applied
/// value  | version 1 |
/// </code>
/// This marker says that the shard has had a value with an expiry; a shard without it is never searched. Every replica writes it with the
/// first such value, and a split's child inherits it. Only its presence matters.
/// </remarks>
/// <param name="core">The replica.</param>
/// <param name="expired">Tracks the earliest expiry, which <see cref="VacantRanges"/> reports from each applied batch.</param>
/// <param name="execute">Executes a write like any other request.</param>
internal sealed class ExpiredDeletes(
    ReplicaCore core, ExpiredValues expired, Func<ShardCall, CancellationToken, ValueTask<ShardResponse>> execute) : ReplicaPart(core)
{
    private const int EntriesMax = 10_000, KeysPerWrite = 512;
    private static readonly byte[] s_markKey = MvccKey.Local(4);

    private bool _isMarked;

    /// <summary>If this replica leads, searches a part of the shard for expired values and deletes them.</summary>
    /// <param name="nextId">Creates request ids.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    public async ValueTask RunAsync(Func<OperationId> nextId, CancellationToken cancellationToken)
    {
        if (!Core.IsServing || !expired.HasAny)
            return;
        Timestamp now = await KnowNowAsync(cancellationToken).ConfigureAwait(false);
        if (!expired.IsDue(now) || !TryEnterEngine(out EngineHandle? engine))
            return;
        ShardShape shape = Core.Shape;
        SortedSet<byte[]> found;
        try
        {
            found = expired.Find(engine.Engine, now, EntriesMax, shape.HidesEngineKey);
        }
        finally
        {
            engine.Exit();
        }

        try
        {
            foreach (byte[][] part in found.Chunk(KeysPerWrite).ToList())
            {
                // Delete as a transaction that read each key at its expired version. Any newer write of a key is then a conflict, even one
                // that is still in flight or prewritten, and the next round retries these keys.
                WriteRequest request = new()
                {
                    Id = nextId(),
                    KnownTimestamp = now,
                    Start = now,
                    Writes = [.. part.Select(static version => new KeyWrite(UserKeyOf(version), null))],
                    LockedAt = Array.ConvertAll(part, static version => MvccKey.ReadSuffix(version.AsSpan(^MvccKey.SuffixBytes..))),
                };
                ShardCall call = new(Shard, shape.Epoch, request);
                if ((await execute(call, cancellationToken).ConfigureAwait(false)).Status == ShardStatus.Ok)
                    found.ExceptWith(part);
            }
        }
        finally
        {
            foreach (byte[] version in found)
                expired.Note(now, version.AsSpan(..^MvccKey.SuffixBytes));
        }
    }

    /// <summary>
    /// Adds the marker to the batch that contains the shard's first value with an expiry. Call this before the engine write.
    /// </summary>
    public void Mark(StorageBatch batch)
    {
        if (_isMarked || !expired.HasNoted)
            return;
        batch.Put(s_markKey, [1]);
        _isMarked = true;
    }

    /// <summary>Loads the marker from a newly opened engine.</summary>
    public void Load(IStorageEngine engine)
    {
        using VersionBuffer value = VersionBuffer.Rent();
        _isMarked = engine.TryGet(s_markKey, value);
        expired.Reset(_isMarked);
    }

    private static byte[] UserKeyOf(byte[] version)
    {
        byte[] userKey = new byte[version.Length];
        return MvccKey.TryReadVersion(version, userKey, out int length, out _) ? userKey[..length]
            : throw new InvalidDataException($"The replica is corrupt. Invalid engine key of {version.Length} bytes.");
    }

    // An idle node learns no new timestamps, so its own clock decides when asking the oracle is worthwhile. Only the oracle's time decides
    // expiry.
    private async ValueTask<Timestamp> KnowNowAsync(CancellationToken cancellationToken)
    {
        Timestamp known = Timestamps.LastKnown;
        Timestamp byClock = new((ulong)Options.TimeProvider.GetUtcNow().ToUnixTimeMilliseconds() << Timestamp.CounterBits);
        if (expired.IsDue(known) || !expired.IsDue(byClock))
            return known;
        try
        {
            return await Timestamps.NextAsync(cancellationToken).ConfigureAwait(false);
        }
        catch (ShardForgeException error) when (error.IsTransient)
        {
            // The next round asks again.
            return known;
        }
    }
}
