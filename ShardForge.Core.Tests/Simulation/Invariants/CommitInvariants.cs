using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks what a commit has promised as a whole. The checks of single shards see only the requests that were sent.</summary>
internal static class CommitInvariants
{
    private static readonly HashSet<OperationId> s_committed = [];
    private static readonly HashSet<(OperationId Id, ShardId Shard)> s_undecided = [];

    public static void Reset()
    {
        s_committed.Clear();
        s_undecided.Clear();
    }

    /// <summary>Notes a shard's new record of a transaction with staged writes. The value is empty for a delete.</summary>
    public static void NoteRecord(ShardId shard, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (!value.IsEmpty && StagedTransaction.Decode(value).Phase == StagedPhase.Prepared)
            s_undecided.Add((StagedTransaction.IdOf(key), shard));
        else
            s_undecided.Remove((StagedTransaction.IdOf(key), shard));
    }

    // Nothing that the transaction has read has changed before its commit (R16).
    [Hook(typeof(ShardCommit), nameof(ShardCommit.RunAsync), Kind = HookKind.Wraps)]
    public static ValueTask<Timestamp> CommitAsync(ShardCommit commit, TimeSpan limit, CancellationToken cancellationToken)
    {
        CommitSpec spec = SpecOf(commit);

        // A commit of system rows is explicit even if it has nothing to validate (R270).
        if (!spec.HasReads && Invariants.Apply)
            Invariants.Store[spec.Id].IsValidated = true;
        ValueTask<Timestamp> running = HookAttribute.Original(commit).RunAsync(limit, cancellationToken);
        return (!spec.HasReads && spec.Fence is null) || spec.Start is not { } start ? running : Invariants.ThenAsync(running, at =>
        {
            StoreModel store = Invariants.Store;
            foreach ((int i, ReadOnlyMemory<byte> key) in spec.ReadKeys.Index())
                store.Reads.NoteValidation(store[key.Span], i < spec.ReadSince.Length ? spec.ReadSince[i] : start, at);

            // No epoch has begun up to the commit timestamp, although each shard has validated only up to its own (R47).
            foreach (ReadOnlyMemory<byte> key in spec.Fence?.Invoke(SlotRange.All) ?? [])
                store.Reads.NoteValidation(store[key.Span], start, at);
            foreach (PlacedRange read in spec.ReadRanges)
            {
                PlacedRange range = read with { Keys = StoreModel.Copy(read.Keys) };
                store.Reads.NoteValidation(range.Keys, key => range.Contains(key.Bytes), start, at);
            }
        });
    }

    [Hook(typeof(StagedOutcomes), nameof(StagedOutcomes.TellAsync), Kind = HookKind.Observes)]
    public static void TellOutcome(object outcomes, OperationId id, Timestamp commit, StagedReach? reach)
    {
        if (Invariants.Apply && !commit.IsZero)
            s_committed.Add(id);
    }

    // A shard that asks later would take the missing key for a rollback (R88).
    [Hook(typeof(StagedOutcomes), nameof(StagedOutcomes.ForgetAsync), Kind = HookKind.Observes)]
    public static void ForgetOutcome(object outcomes, OperationId id, StagedReach? reach)
    {
        foreach ((_, ShardId shard) in s_undecided.Where(each => each.Id == id && s_committed.Contains(id)))
            Invariants.Fail($"deletes the outcome key of {id}, although shard {shard} has not heard of its commit (R88)");
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<spec>P")]
    private static extern ref CommitSpec SpecOf(ShardCommit commit);
}
