namespace ShardForge.Transactions;

/// <summary>Lets a periodic job that reads one shard skip its rounds, from one that has found no work until the shard changes.</summary>
/// <remarks>A read takes a timestamp, and the oracle then writes its window, so a job that polls would keep an idle cluster busy.</remarks>
internal sealed class ShardChanges(TransactionContext context, ReadOnlyMemory<byte> key)
{
    private volatile ShardPosition? _settled;

    /// <summary>Returns whether the round can be skipped. A round calls this before it takes its timestamp.</summary>
    /// <param name="position">What the round passes to <see cref="Settle"/> if it finds no work.</param>
    public bool IsSettled(out ShardPosition? position)
    {
        // A test's clock may jump, which makes work due without any write.
        position = context.TimeProvider == TimeProvider.System ? context.FindPosition(key) : null;
        return position is not null && position == _settled;
    }

    public void Settle(ShardPosition? position) => _settled = position;
}

/// <summary>How far a shard's leader has applied its log.</summary>
internal sealed record ShardPosition(ShardId Shard, LogIndex Applied);
