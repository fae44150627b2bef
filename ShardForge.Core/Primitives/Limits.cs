using System.Diagnostics.CodeAnalysis;

namespace ShardForge;

/// <summary>
/// The configurable limits on sizes, queues and locks. An oversized request is rejected with <see cref="LimitExceededException"/>, and a
/// request that finds a queue full with <see cref="OverloadedException"/>.
/// </summary>
/// <remarks>A memory budget (<c>ShardForgeConfig.MemoryBytes</c>) lowers the defaults for statements and queues, but no limit that is set.
/// </remarks>
public sealed record Limits
{
    private readonly SizeSetting _transaction = new(64 * 1024 * 1024);
    private readonly SizeSetting _proposal = new(128L * 1024 * 1024);
    private readonly SizeSetting _peerQueue = new(256L * 1024 * 1024);
    private readonly SizeSetting _statement = new(1024L * 1024 * 1024);
    private readonly SizeSetting _allStatements = new(2048L * 1024 * 1024);

    /// <summary>The defaults.</summary>
    public static Limits Default { get; } = new();

    /// <summary>Longest key, in bytes. Default 8 KiB. A bound of a range may be one byte longer.</summary>
    public int KeyBytesMax { get; init; } = 8 * 1024;

    /// <summary>Longest value, in bytes. Default 16 MiB.</summary>
    public int ValueBytesMax { get; init; } = 16 * 1024 * 1024;

    /// <summary>Largest transaction or batch: keys and values of its writes together, in bytes. Default 64 MiB.</summary>
    /// <remarks>The rows of a SQL transaction count only if this is set, or while a node runs a build below feature level 4.</remarks>
    public int TransactionBytesMax { get => (int)_transaction.Value; init => _transaction = _transaction with { Assigned = value }; }

    /// <summary>The largest page of a scan sent in one message, in bytes; a single entry may be larger. Default 256 KiB.</summary>
    public int ScanPageBytesMax { get; init; } = 256 * 1024;

    /// <summary>
    /// The size in bytes of each replica's buffer of recent changes, kept while its shard is watched. A consumer that lags further behind
    /// is served from the storage engine. Default 4 MiB.
    /// </summary>
    public int FeedBufferBytesMax { get; init; } = 4 * 1024 * 1024;

    /// <summary>
    /// The most bytes of writes that one shard may have proposed and not yet applied. Further writes fail with
    /// <see cref="OverloadedException"/>; a single larger write is accepted when the queue is empty. Default 128 MiB.
    /// </summary>
    public long ProposalBytesMax { get => _proposal.Value; init => _proposal = _proposal with { Assigned = value }; }

    /// <summary>
    /// The most pessimistic locks held or awaited in one shard. Further requests fail with <see cref="OverloadedException"/>. Default
    /// 65,536.
    /// </summary>
    public int ShardLocksMax { get; init; } = 65_536;

    /// <summary>The most pessimistic locks that one transaction may hold. Default 16,384.</summary>
    public int TransactionLocksMax { get; init; } = 16_384;

    /// <summary>
    /// The most outstanding requests to one peer. Further requests fail with <see cref="OverloadedException"/>. Default 65,536.
    /// </summary>
    public int PeerRequestsMax { get; init; } = 65_536;

    /// <summary>
    /// The most bytes queued for one peer and not yet passed to the operating system. Further requests fail with
    /// <see cref="OverloadedException"/>. Default 256 MiB.
    /// </summary>
    public long PeerQueueBytesMax { get => _peerQueue.Value; init => _peerQueue = _peerQueue with { Assigned = value }; }

    /// <summary>
    /// The most memory, in estimated bytes, for the rows held by one session's SQL statements and cursors. Sorts, joins and aggregations
    /// spill to temporary files well before it. A statement that exceeds it fails with SQLSTATE 53200. Default 1 GiB.
    /// </summary>
    public long StatementBytesMax { get => _statement.Value; init => _statement = _statement with { Assigned = value }; }

    /// <summary>The same as <see cref="StatementBytesMax"/> for all sessions of a node together. Default 2 GiB.</summary>
    public long AllStatementsBytesMax { get => _allStatements.Value; init => _allStatements = _allStatements with { Assigned = value }; }

    /// <summary>Tells whether the user chose a memory limit.</summary>
    internal bool IsChosen(string limit) => (limit switch
    {
        nameof(TransactionBytesMax) => _transaction,
        nameof(ProposalBytesMax) => _proposal,
        nameof(PeerQueueBytesMax) => _peerQueue,
        nameof(StatementBytesMax) => _statement,
        nameof(AllStatementsBytesMax) => _allStatements,
        _ => throw new ArgumentOutOfRangeException(nameof(limit)),
    }).IsChosen;

    /// <exception cref="LimitExceededException">The key is longer than <see cref="KeyBytesMax"/>.</exception>
    internal void CheckKey(ReadOnlySpan<byte> key)
    {
        if (key.Length > KeyBytesMax)
            ThrowKeyTooLong(key);
    }

    /// <exception cref="LimitExceededException">The value is longer than <see cref="ValueBytesMax"/>.</exception>
    internal void CheckValue(int valueBytes)
    {
        if (valueBytes > ValueBytesMax)
            ThrowValueTooLong(valueBytes);
    }

    /// <summary>
    /// Checks the bounds of a range. A bound may be one byte longer than a key, because a key's successor is the key plus a zero byte.
    /// </summary>
    /// <exception cref="LimitExceededException">A bound is longer than that.</exception>
    internal void CheckRange(KeyRange range)
    {
        CheckBound(range.Start.Span);
        CheckBound(range.End.Span);
    }

    private void CheckBound(ReadOnlySpan<byte> bound)
    {
        if (bound.Length > KeyBytesMax + 1)
        {
            throw new LimitExceededException(nameof(KeyBytesMax), KeyBytesMax + 1, bound.Length,
                $"A range's bound of {bound.Length:N0} bytes is over the limit of {KeyBytesMax + 1:N0} (Limits.KeyBytesMax and one more); "
                + $"it starts {ByteOrder.Show(bound)}.");
        }
    }

    [DoesNotReturn]
    private void ThrowKeyTooLong(ReadOnlySpan<byte> key) => throw new LimitExceededException(nameof(KeyBytesMax), KeyBytesMax, key.Length,
        $"Key of {key.Length:N0} bytes is over the limit of {KeyBytesMax:N0} (Limits.KeyBytesMax); it starts {ByteOrder.Show(key)}. "
        + "Nothing was written.");

    [DoesNotReturn]
    private void ThrowValueTooLong(int valueBytes) => throw new LimitExceededException(nameof(ValueBytesMax), ValueBytesMax, valueBytes,
        $"Value of {valueBytes:N0} bytes is over the limit of {ValueBytesMax:N0} (Limits.ValueBytesMax). Nothing was written.");
}
