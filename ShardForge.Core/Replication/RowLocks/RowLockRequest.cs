using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.RowLocks;

/// <summary>What a <see cref="RowLockRequest"/> does. The numbers are on the wire.</summary>
internal enum RowLockStep : byte
{
    /// <summary>Locks and reads each key that is free, and reports the others as blocked.</summary>
    Try = 0,

    /// <summary>Joins the queue of one key and waits there for a while. The position is kept for the next request.</summary>
    Wait = 1,

    /// <summary>Tells which keys are blocked, without locking any. With a snapshot, it also reads the free ones.</summary>
    Peek = 2,

    /// <summary>Sets each lock back to <see cref="RowLockItem.Held"/>, and leaves the queue.</summary>
    Lower = 3,

    /// <summary>Releases all locks of the transaction in the shard.</summary>
    End = 4,

    /// <summary>Tells the leader that the transaction is alive.</summary>
    Heartbeat = 5,

    /// <summary>Asks which transactions this one waits for.</summary>
    Inspect = 6,
}

/// <summary>A request about the row locks of one SQL transaction in one shard (R59). It needs feature level 4.</summary>
internal sealed record RowLockRequest : ReadRequest
{
    public required RowLockStep Step { get; init; }

    public required OperationId Transaction { get; init; }

    /// <summary>
    /// A sequence number within the transaction, by which the leader refuses a lock request that its own release has overtaken.
    /// </summary>
    public int Number { get; init; }

    /// <summary>For a release: whether an earlier request was never answered and may still arrive.</summary>
    public bool MayBeOvertaken { get; init; }

    public IReadOnlyList<RowLockItem> Items { get; init; } = [];

    /// <summary>
    /// The transaction's start timestamp. Later writes of the locked keys get higher timestamps, so the commit only has to check for
    /// versions after it.
    /// </summary>
    public Timestamp Start { get; init; }

    /// <summary>The timestamp at which the statement read the rows. The response tells whether a row was deleted or moved since.</summary>
    public Timestamp Snapshot { get; init; }

    /// <summary>Whether the sender has the values as of <see cref="Snapshot"/>, so that only newer ones need to be sent.</summary>
    public bool KnowsValues { get; init; }

    public int WaitMilliseconds { get; init; }

    /// <summary>For SKIP LOCKED: if a key is blocked, the response lists all keys with this prefix that would be blocked too.</summary>
    public byte[]? ListedPrefix { get; init; }

    /// <summary>From feature level 5: the new keys that the leader's node makes from sequence numbers, and locks too (R125).</summary>
    public byte[]? Draws { get; init; }

    /// <remarks><code>
    /// | step 1 | id 16 | number 4 | overtaken 1 | start 8 | snapshot 8 | knows values 1 | milliseconds 4 | prefix? | items | decided |
    /// | draws, if any |
    /// item    | key | level 1 | keep 1 | held 1 | reports newer 1, plus 2 for a standing lock from feature level 8 |
    /// </code></remarks>
    public void Write(ref ShardWriter writer)
    {
        writer.Byte((byte)Step);
        writer.Id(Transaction);
        writer.Int32(Number);
        writer.Byte(MayBeOvertaken ? (byte)1 : (byte)0);
        writer.UInt64(Start.Value);
        writer.UInt64(Snapshot.Value);
        writer.Byte(KnowsValues ? (byte)1 : (byte)0);
        writer.Int32(WaitMilliseconds);
        writer.OptionalBytes(ListedPrefix);
        writer.Count(Items.Count);
        foreach (RowLockItem item in Items)
        {
            writer.Bytes(item.Key);
            writer.Byte(item.Level.Encoded);
            writer.Byte((byte)item.Keep);
            writer.Byte(item.Held.Encoded);
            writer.Byte((byte)((item.ReportsNewer ? 1 : 0) | (item.Standing == 0 ? 0 : 2)));
        }

        writer.Decided(Decided);
        if (Draws is not null)
            writer.Bytes(Draws);
    }

    public static RowLockRequest Read(ref ShardReader reader)
    {
        RowLockRequest request = new()
        {
            Step = (RowLockStep)reader.Byte(),
            Transaction = reader.Id(),
            Number = reader.Int32(),
            MayBeOvertaken = reader.Boolean(),
            Start = reader.Timestamp(),
            Snapshot = reader.Timestamp(),
            KnowsValues = reader.Boolean(),
            WaitMilliseconds = reader.NotNegative(),
            ListedPrefix = reader.OptionalBytes(),
            Items = ReadItems(ref reader),
            Decided = reader.Decided(),
            Draws = reader.IsAtEnd ? null : reader.Bytes(),
        };
        return request.Step > RowLockStep.Inspect || (request.Step == RowLockStep.Wait && request.Items.Count != 1)
            || (request.Draws is not null && request.Step != RowLockStep.Try)
            ? throw new InvalidDataException($"A row lock request has step {(byte)request.Step} and {request.Items.Count} keys.")
            : request;
    }

    private static RowLockItem[] ReadItems(ref ShardReader reader)
    {
        RowLockItem[] items = new RowLockItem[reader.Count(elementBytesMin: 4)];
        for (int i = 0; i < items.Length; i++)
        {
            RowLockItem item = new(reader.Bytes(), RowLockLevel.Decode(reader.Byte()), (RowLockKeep)reader.Byte());
            (RowLockLevel held, byte flags) = (RowLockLevel.Decode(reader.Byte()), reader.Byte());
            items[i] = flags <= 3 ? item with { Held = held, ReportsNewer = (flags & 1) != 0, Standing = flags >> 1 }
                : throw new InvalidDataException($"A row lock request has the unknown flags {flags}.");
        }

        return items;
    }
}
