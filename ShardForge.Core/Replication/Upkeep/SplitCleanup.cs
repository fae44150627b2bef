using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Storage;

namespace ShardForge.Replication.Upkeep;

/// <summary>
/// Removes, in the background, the other half's keys that a split left in a replica's engine (R40). Each replica cleans up independently.
/// </summary>
/// <remarks>
/// <code>
/// key    the replica-local key number 3, once the cleanup is done
/// value  | version 1 | shard 4 | epoch 8 | own bytes 8 | disk bytes 8 |          the engine's sizes at that time; little-endian
/// </code>
/// <para>The record only avoids repeating the work: moved keys stay hidden whether or not they are removed. A record of another version is
/// ignored.</para>
/// <para>A crash cannot bring back the old range without its keys. Nothing is deleted before the new range is in the engine, and an engine
/// recovers a prefix of its writes. Compactions use only the durable range (<see cref="VersionFilter"/>).</para>
/// </remarks>
internal sealed class SplitCleanup(ReplicaCore core) : ReplicaPart(core)
{
    private const int RecordBytes = 29, Version = 1, PartEntriesMax = 20_000;
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(20);

    private long _cleanedEpoch, _cleanedOwnBytes, _cleanedDiskBytes;

    public static byte[] RecordKey { get; } = MvccKey.Local(3);

    /// <summary>Whether keys that a split has moved away may still take up space.</summary>
    public bool NeedsCleaning =>
        Core.AppliedShape is { MayHoldForeign: true } shape && (ulong)Interlocked.Read(ref _cleanedEpoch) < shape.Epoch.Value;

    /// <summary>The approximate size in bytes of the shard's own data, once the leftovers of splits are removed.</summary>
    /// <remarks>
    /// An engine that does not report its live bytes is measured by its file, which never shrinks. The estimate is then the data counted at
    /// the cleanup plus the file's growth since.
    /// </remarks>
    public long EstimateSize(StorageStatistics? statistics) => statistics switch
    {
        null => 0,
        { LiveBytesEstimate: 0, MemtableBytes: 0 } engine when Interlocked.Read(ref _cleanedEpoch) > 0 =>
            Interlocked.Read(ref _cleanedOwnBytes) + Math.Max(0, engine.DiskBytes - Interlocked.Read(ref _cleanedDiskBytes)),
        { LiveBytesEstimate: 0, MemtableBytes: 0 } engine => engine.DiskBytes,
        StorageStatistics engine => engine.LiveBytesEstimate + engine.MemtableBytes,
    };

    /// <summary>Removes the keys that a split has moved away. If interrupted, the next call starts over.</summary>
    public async ValueTask CleanAsync(CancellationToken cancellationToken)
    {
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, Core.Stopping);
        ShardShape shape = Core.AppliedShape;
        EngineHandle handle = Core.Engine.Handle;
        long ownBytes = 0;
        try
        {
            if (Core.Engine.CollectsInCompactions)
            {
                // The engine is not entered, because a long compaction must not delay closing it. Closing makes this call throw.
                await handle.Engine.CompactAsync(KeyRange.All, either.Token).ConfigureAwait(false);
            }
            else
            {
                ownBytes += await DeleteForeignAsync(handle, KeySpace.Lock, shape, either.Token).ConfigureAwait(false);
                ownBytes += await DeleteForeignAsync(handle, KeySpace.Operation, shape, either.Token).ConfigureAwait(false);
                ownBytes += await DeleteForeignAsync(handle, KeySpace.Version, shape, either.Token).ConfigureAwait(false);
                if (handle.Engine is ITombstoneEngine)
                    await handle.Engine.CompactAsync(KeyRange.All, either.Token).ConfigureAwait(false);
            }

            if (!handle.TryEnter())
                return;
            try
            {
                StorageBatch batch = new();
                long diskBytes = handle.Engine.GetStatistics().DiskBytes;
                batch.Put(RecordKey, WriteCleaned(shape.Epoch, ownBytes, diskBytes));
                await handle.Engine.WriteAsync(batch, StorageDurability.Buffered, either.Token).ConfigureAwait(false);
                NoteCleaned((long)shape.Epoch.Value, ownBytes, diskBytes);
            }
            finally
            {
                handle.Exit();
            }
        }
        catch (ObjectDisposedException)
        {
            // A snapshot replaced the engine, or the replica is closed.
        }
    }

    /// <summary>Loads the cleanup record. A record that a child inherited from its parent is ignored.</summary>
    public void Load(ReadOnlySpan<byte> value)
    {
        if (value.Length == RecordBytes && value[0] == Version && BinaryPrimitives.ReadInt32LittleEndian(value[1..]) == Shard.Value)
        {
            NoteCleaned(
                epoch: BinaryPrimitives.ReadInt64LittleEndian(value[5..]),
                ownBytes: BinaryPrimitives.ReadInt64LittleEndian(value[13..]),
                diskBytes: BinaryPrimitives.ReadInt64LittleEndian(value[21..]));
        }
        else
        {
            NoteCleaned(0, 0, 0);
        }
    }

    /// <returns>The size of the remaining data, in bytes.</returns>
    private static async ValueTask<long> DeleteForeignAsync(
        EngineHandle handle, KeySpace space, ShardShape shape, CancellationToken cancellationToken)
    {
        byte[]? from = null;
        long ownBytes = 0;
        do
        {
            // Enter the engine for each step, so that closing it waits for one step at most.
            if (!handle.TryEnter())
                return ownBytes;
            try
            {
                StorageBatch batch = new();
                from = CollectForeign(batch, handle.Engine, space, shape, from, ref ownBytes);
                if (batch.Count > 0)
                    await handle.Engine.WriteAsync(batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
            }
            finally
            {
                handle.Exit();
            }

            await Task.Delay(s_pause, cancellationToken).ConfigureAwait(false);
        }
        while (from is not null);
        return ownBytes;
    }

    /// <returns>The key to resume at, or null if the end was reached.</returns>
    private static byte[]? CollectForeign(
        StorageBatch batch, IStorageEngine engine, KeySpace space, ShardShape shape, byte[]? from, ref long ownBytes)
    {
        using SpaceCursor iterator = new(engine, space);
        bool any = from is null ? iterator.MoveNext() : iterator.Seek(from);
        for (int i = 0; any; i++, any = iterator.MoveNext())
        {
            if (i == PartEntriesMax)
                return iterator.Key.ToArray();
            if (shape.HidesEngineKey(iterator.Key))
                batch.Delete(iterator.Key);
            else
                ownBytes += iterator.Key.Length + iterator.Value.Length;
        }

        return null;
    }

    private byte[] WriteCleaned(Epoch epoch, long ownBytes, long diskBytes)
    {
        byte[] value = new byte[RecordBytes];
        value[0] = Version;
        BinaryPrimitives.WriteInt32LittleEndian(value.AsSpan(1), Shard.Value);
        BinaryPrimitives.WriteUInt64LittleEndian(value.AsSpan(5), epoch.Value);
        BinaryPrimitives.WriteInt64LittleEndian(value.AsSpan(13), ownBytes);
        BinaryPrimitives.WriteInt64LittleEndian(value.AsSpan(21), diskBytes);
        return value;
    }

    private void NoteCleaned(long epoch, long ownBytes, long diskBytes)
    {
        Interlocked.Exchange(ref _cleanedOwnBytes, ownBytes);
        Interlocked.Exchange(ref _cleanedDiskBytes, diskBytes);
        Interlocked.Exchange(ref _cleanedEpoch, epoch);
    }
}
