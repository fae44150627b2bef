using System.Buffers;
using ShardForge.Common;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.RowLocks;

/// <summary>The outcome for one key of a row lock request. The numbers are on the wire.</summary>
internal enum RowLockOutcome : byte
{
    /// <summary>Another transaction holds a conflicting lock. A request without a snapshot still gets the committed row.</summary>
    Blocked = 0,

    /// <summary>The key has a value, which is omitted if the sender already has it.</summary>
    Present = 1,

    Absent = 2,

    /// <summary>The response was full, so the key must be requested again.</summary>
    Postponed = 3,

    /// <summary>A KEY SHARE request is blocked by a lock that <see cref="RowLockLevel.FollowsUpdate"/>.</summary>
    BlockedOnLaterVersion = 4,
}

/// <summary>The newest committed version of a key, read under its lock. <paramref name="Written"/> is its commit timestamp.</summary>
internal readonly record struct RowLockResult(RowLockOutcome Outcome, byte[]? Value = null, Timestamp Written = default)
{
    /// <summary>
    /// When the row that the snapshot saw was deleted or moved to another key, or zero. The key may hold another row by now.
    /// </summary>
    public Timestamp EndedAt { get; init; }

    /// <summary>The key that an UPDATE of the primary key gave the row at <see cref="EndedAt"/>, or null if it was deleted.</summary>
    public byte[]? MovedTo { get; init; }

    /// <summary>Whether the leader has granted the standing lock that was asked for (R292).</summary>
    public bool IsStanding { get; init; }

    public bool IsBlocked => Outcome is RowLockOutcome.Blocked or RowLockOutcome.BlockedOnLaterVersion;

    /// <summary>Whether the row that the snapshot had is still at this key.</summary>
    public bool IsPresent => Outcome == RowLockOutcome.Present && EndedAt.IsZero;

    /// <summary>Whether a request has got all its locks, and has found no duplicate and no missing row.</summary>
    public static bool AreKept(IReadOnlyList<RowLockItem> items, RowLockResult[] results)
    {
        for (int i = 0; i < items.Count; i++)
        {
            if (results[i].IsBlocked || !items[i].IsKeptFor(results[i].IsPresent))
                return false;
        }

        return true;
    }
}

/// <summary>The sequence numbers that <see cref="RowLockRequest.Draws"/> has asked for, encoded, and the keys made of them.</summary>
internal sealed record DrawnKeys(byte[] Numbers, ReadOnlyMemory<byte>[] Keys)
{
    public RowLockItem[] ToItems(Func<byte[], RowLockLevel> findHeld) => [.. Keys.Select(static key => key.ToArray())
        .Select(key => new RowLockItem(key, RowLockLevel.Writer, RowLockKeep.IfAbsent) { Held = findHeld(key) })];
}

/// <summary>The answer to a <see cref="RowLockRequest"/>.</summary>
/// <remarks><code>
/// | locks in the shard 4 | results | blockers, 16 each | locked keys? | drawn numbers and keys, if any |
/// result  | outcome 1, plus 128 for a standing lock | value? | written 8 | ended at 8 | moved to? |
/// </code></remarks>
internal sealed record RowLockAnswer(RowLockResult[] Results, OperationId[] Blockers, int LockCount)
{
    private const int StandingFlag = 128, SpareBytesMax = 64 * 1024;

    /// <summary>The list that <see cref="RowLockRequest.ListedPrefix"/> has asked for, or null if the leader has made none.</summary>
    public ReadOnlyMemory<byte>[]? LockedKeys { get; init; }

    /// <summary>Null if nothing was drawn. The results for these keys follow those for the request's own.</summary>
    public DrawnKeys? Drawn { get; init; }

    public static RowLockAnswer Of(ShardResponse response) => response.RowLocks ?? Decode(response.Value);

    public byte[] Encode()
    {
        ArrayBufferWriter<byte> bytes = Spare<ArrayBufferWriter<byte>>.Take();
        ShardWriter writer = new(bytes);
        writer.Int32(LockCount);
        writer.Count(Results.Length);
        foreach (RowLockResult result in Results)
        {
            writer.Byte((byte)((byte)result.Outcome | (result.IsStanding ? StandingFlag : 0)));
            writer.OptionalBytes(result.Value);
            writer.UInt64(result.Written.Value);
            writer.UInt64(result.EndedAt.Value);
            writer.OptionalBytes(result.MovedTo);
        }

        writer.Count(Blockers.Length);
        foreach (OperationId blocker in Blockers)
            writer.Id(blocker);
        writer.Byte(LockedKeys is null ? (byte)0 : (byte)1);
        if (LockedKeys is not null)
            writer.Keys(LockedKeys);
        if (Drawn is not null)
        {
            writer.Bytes(Drawn.Numbers);
            writer.Keys(Drawn.Keys);
        }

        byte[] encoded = bytes.WrittenSpan.ToArray();
        bytes.ResetWrittenCount();
        if (bytes.Capacity <= SpareBytesMax)
            Spare<ArrayBufferWriter<byte>>.Return(bytes);
        return encoded;
    }

    private static RowLockAnswer Decode(ReadOnlySpan<byte> bytes)
    {
        ShardReader reader = new(bytes);
        int lockCount = reader.Int32();
        RowLockResult[] results = new RowLockResult[reader.Count(elementBytesMin: 19)];
        for (int i = 0; i < results.Length; i++)
        {
            byte outcome = reader.Byte();
            results[i] = new RowLockResult((RowLockOutcome)(outcome & ~StandingFlag), reader.OptionalBytes(), reader.Timestamp())
            {
                IsStanding = outcome >= StandingFlag,
                EndedAt = reader.Timestamp(),
                MovedTo = reader.OptionalBytes(),
            };
        }

        OperationId[] blockers = new OperationId[reader.Count(elementBytesMin: 16)];
        for (int i = 0; i < blockers.Length; i++)
            blockers[i] = reader.Id();
        ReadOnlyMemory<byte>[]? lockedKeys = reader.Boolean() ? reader.Keys() : null;
        DrawnKeys? drawn = reader.IsAtEnd ? null : new(reader.Bytes(), reader.Keys());
        reader.End();
        return new RowLockAnswer(results, blockers, lockCount) { LockedKeys = lockedKeys, Drawn = drawn };
    }
}
