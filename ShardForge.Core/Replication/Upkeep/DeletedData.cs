using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Storage.Lsm;

namespace ShardForge.Replication.Upkeep;

/// <summary>On a leader that refuses puts, finds out whether giving up history would free much deleted data (R34).</summary>
/// <remarks>
/// It samples the SSTables instead of counting deletes. So it also finds those that came just before the disk filled, or before a restart
/// or an election. Other engines keep deleted data for the history window. One search at a time; any thread may read the result.
/// </remarks>
internal sealed class DeletedData(ReplicaCore core) : ReplicaPart(core)
{
    // History is given up for this share of the shard, or for the disk's margin. Any application deletes a few rows now and then.
    private const double WorthyShare = 0.2;

    private const int SamplesPerTable = 24, PauseTimes = 10;

    private ulong _before;

    /// <summary>A timestamp that follows the deletes which are worth passing, or zero.</summary>
    public Timestamp Before => new(Volatile.Read(ref _before));

    public async Task SearchAsync(Func<double> random, CancellationToken cancellationToken)
    {
        if (Options.Disk is not { MarginBytes: > 0 } disk || !Core.IsServing || Core.Group is not { HasRoom: false }
            || Core.Engine.Handle.Engine is not LsmEngine engine)
            return;
        Timestamp now = Timestamps.LastKnown, passed = Timestamp.Later(Before, Core.Applied.HistoryLimit);
        try
        {
            // If only the followers are full, they have flushed what this leader still holds in memory.
            if (!disk.NeedsSpace && Core.Engine.GetStatistics() is { } statistics
                && statistics.MemtableBytes > Math.Min(disk.MarginBytes, WorthyShare * statistics.DiskBytes))
                await engine.FlushAsync(cancellationToken).ConfigureAwait(false);
            double all = 0, deleted = 0;
            for (ulong number = ulong.MaxValue; number > 0 && deleted < disk.MarginBytes;)
            {
                long begun = TimeProvider.System.GetTimestamp();
                if (Sample(number, random, passed, now) is not { } table)
                    break;
                (all, deleted, number) = (all + table.Bytes, deleted + (table.Share * table.Bytes), table.Number - 1);
                await Task.Delay(PauseTimes * TimeProvider.System.GetElapsedTime(begun), cancellationToken).ConfigureAwait(false);
            }

            if (deleted > 0 && deleted >= Math.Min(disk.MarginBytes, WorthyShare * all))
                Volatile.Write(ref _before, now.Value);
        }
        catch (Exception error) when (error is ObjectDisposedException or ShardForgeException or IOException)
        {
            // The engine has been closed, has no room, or is corrupt, which it reports itself. The next search tries again.
        }
    }

    private SstSample? Sample(ulong numberMax, Func<double> random, Timestamp passed, Timestamp now)
    {
        if (!TryEnterEngine(out EngineHandle? handle))
            return null;
        try
        {
            return (handle.Engine as LsmEngine)?.Sample(numberMax, SamplesPerTable, random, IsDeleted);
        }
        finally
        {
            handle.Exit();
        }

        bool IsDeleted(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            byte[] userKey = new byte[key.Length];
            return MvccKey.SpaceOf(key) == KeySpace.Version && MvccKey.TryReadVersion(key, userKey, out int length, out _)
                && Options.Disk!.IsUserData(userKey.AsSpan(0, length))
                && MvccReader.ReadHeader(handle.Engine, userKey.AsSpan(0, length), now) is var newest
                && newest.Timestamp > passed && !newest.Header.IsPresentAt(now);
        }
    }
}
