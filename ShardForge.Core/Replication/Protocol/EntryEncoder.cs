using System.Buffers;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Staging;
using ShardForge.Replication.Writes;
using ShardForge.Storage;

namespace ShardForge.Replication.Protocol;

/// <summary>Encodes a round of commands as one Raft log entry (<see cref="ShardEntry"/>). Thread-safe.</summary>
internal static class EntryEncoder
{
    // Larger buffers are not pooled, because the pool would hold on to them for a long time.
    private const int PooledBytesMax = 4 * 1024 * 1024;

    // Rounds up to this size are encoded in thread-local batches.
    private const int SmallBytesMax = 8 * 1024;

    [ThreadStatic]
    private static (StorageBatch? Versions, StorageBatch? Locks) s_small;

    /// <summary>Encodes a round as two batches: plain versions first, then everything that touches locks.</summary>
    /// <remarks>
    /// This preserves the write order of each key. Latches keep two commands for one key out of the same round, except for blind writes,
    /// and those are all in the first batch.
    /// </remarks>
    /// <param name="round">The commands. A split is always alone in its round.</param>
    /// <param name="closed">The closed timestamp (R13).</param>
    /// <param name="epoch">The epoch under which the round was evaluated (R11).</param>
    public static ReadOnlyMemory<byte> Encode(ReadOnlySpan<PendingCommand> round, Timestamp closed, Epoch epoch)
    {
        if (round is [SplitCommand split])
            return EncodeSplit(split.Split, closed, epoch);
        (long versionBytes, long lockBytes) = Estimate(round);
        if (versionBytes + lockBytes <= SmallBytesMax)
            return Encode(Emptied(ref s_small.Versions), Emptied(ref s_small.Locks), round, closed, epoch);
        byte[] versions = Rent(versionBytes), locks = Rent(lockBytes);
        ReadOnlyMemory<byte> entry = Encode(StorageBatch.Over(versions), StorageBatch.Over(locks), round, closed, epoch);
        Return(versions);
        Return(locks);
        return entry;
    }

    private static StorageBatch Emptied(ref StorageBatch? kept)
    {
        (kept ??= new StorageBatch()).Clear(4 * SmallBytesMax);
        return kept;
    }

    private static byte[] Rent(long bytes) =>
        bytes <= PooledBytesMax ? ArrayPool<byte>.Shared.Rent((int)bytes) : new byte[Math.Min(bytes, Array.MaxLength)];

    private static void Return(byte[] buffer)
    {
        if (buffer.Length <= PooledBytesMax)
            ArrayPool<byte>.Shared.Return(buffer);
    }

    private static ReadOnlyMemory<byte> Encode(
        StorageBatch batch, StorageBatch lockBatch, ReadOnlySpan<PendingCommand> round, Timestamp closed, Epoch epoch)
    {
        Timestamp limit = default;
        LimitCommand? held = null;
        foreach (PendingCommand command in round)
        {
            if (command is RegisteredWrite { Request.Step: WriteStep.Commit } write)
            {
                WriteEncoder.WriteVersions(batch, write);
                WriteEncoder.EndMetLocks(lockBatch, write);
            }
            else if (command is RegisteredWrite { Request.IsStaging: true } staging)
            {
                StagingSteps.Encode(lockBatch, staging);
            }
            else if (command is RegisteredWrite step)
            {
                WriteEncoder.EncodeStep(lockBatch, step);
            }
            else if (command is SweepCommand sweep)
            {
                sweep.Write(lockBatch);
            }
            else if (command is LimitCommand raise && raise.Held == default)
            {
                limit = Timestamp.Later(limit, raise.Limit);
            }
            else if (command is LimitCommand other && (held is null || other.Held.Number >= held.Held.Number))
            {
                // Keep only the limit computed from the newest list of holds. A dropped limit is sent again later.
                held = other;
            }
        }

        ReadOnlySpan<byte> writes = batch.Encoded, locks = lockBatch.Encoded;
        int commandBytesMax = (4 * ShardEntry.CommandHeaderBytesMax) + writes.Length + locks.Length + sizeof(ulong)
            + ShardEntry.HeldLimitBytes;
        byte[] entry = GC.AllocateUninitializedArray<byte>(ShardEntry.HeaderBytes + commandBytesMax);
        ShardEntry.WriteHeader(entry, epoch, closed);
        int at = ShardEntry.HeaderBytes;
        at += WriteBatch(entry.AsSpan(at), ShardCommandKind.Writes, writes);
        at += WriteBatch(entry.AsSpan(at), ShardCommandKind.WritesWithLocks, locks);
        if (!limit.IsZero)
            at += ShardEntry.WriteLimit(entry.AsSpan(at), limit);
        if (held is not null)
            at += ShardEntry.WriteLimit(entry.AsSpan(at), held.Limit, held.Held);
        Invariant.Check(ShardEntry.IsValid(entry.AsSpan(0, at), epoch, closed));        // ApplyLoop checks it again
        return entry.AsMemory(0, at);
    }

    // The estimate is usually enough, because a command's charge per key exceeds the overhead of a version or lock.
    private static (long VersionBytes, long LockBytes) Estimate(ReadOnlySpan<PendingCommand> round)
    {
        long versionBytes = 0, lockBytes = 0;
        foreach (PendingCommand command in round)
        {
            if (command is not RegisteredWrite { Request: var request } write)
                continue;
            if (request.Step == WriteStep.Commit)
                versionBytes += write.ChargedBytes;
            else
                lockBytes += write.ChargedBytes;
            if (request.Prewrite is { } spec)
                lockBytes += (long)(request.Writes.Length + spec.SecondaryKeys.Count) * Math.Min(spec.Primary.Length + 1, byte.MaxValue);
            foreach (ReadOnlyMemory<byte> ended in write.Locks ?? [])
                lockBytes += ended.Length;
        }

        return (versionBytes, lockBytes);
    }

    private static byte[] EncodeSplit(SplitSpec split, Timestamp closed, Epoch epoch)
    {
        byte[] payload = split.Encode();
        byte[] entry = new byte[ShardEntry.HeaderBytes + ShardEntry.CommandHeaderBytesMax + payload.Length];
        ShardEntry.WriteHeader(entry, epoch, closed);
        int bytes = ShardEntry.HeaderBytes + WriteBatch(entry.AsSpan(ShardEntry.HeaderBytes), ShardCommandKind.Split, payload);
        Invariant.Check(ShardEntry.IsValid(entry.AsSpan(0, bytes), epoch, closed));     // ReplicaSplits checks it again
        return entry[..bytes];
    }

    private static int WriteBatch(Span<byte> target, ShardCommandKind kind, ReadOnlySpan<byte> batch)
    {
        if (batch.IsEmpty)
            return 0;
        int at = ShardEntry.WriteCommandHeader(target, kind, batch.Length);
        batch.CopyTo(target[at..]);
        return at + batch.Length;
    }
}
