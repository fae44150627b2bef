using ShardForge.Consensus;

namespace ShardForge.Replication.Protocol;

/// <summary>Builds a replica's responses. Each error message names the shard and node, and says whether anything was written.</summary>
/// <param name="shard">The replica's shard.</param>
/// <param name="nodeId">The replica's node.</param>
/// <param name="faulted">Is told of every error that fails a request.</param>
internal sealed class ShardResponses(ShardId shard, string nodeId, Action<Exception> faulted)
{
    public ShardResponse Value(byte[]? value, Timestamp version, Epoch epoch) =>
        new() { Status = ShardStatus.Ok, Value = value, Timestamp = version, Epoch = epoch };

    public ShardResponse Written(Timestamp commit, Epoch epoch) => new() { Status = ShardStatus.Ok, Timestamp = commit, Epoch = epoch };

    public ShardResponse NotLeader(RaftStatus? status)
    {
        string? leader = null;
        foreach (RaftMember member in status?.Members ?? [])
        {
            if (member.Replica == status!.Leader)
                leader = member.NodeId;
        }

        return new()
        {
            Status = ShardStatus.NotLeader,
            LeaderNode = leader,
            Message = $"Shard {shard} on {nodeId}: this replica does not lead (term {status?.Term.Value ?? 0}, leader "
                + $"{leader ?? "unknown"}). Nothing was done.",
        };
    }

    public ShardResponse WrongShard(Epoch epoch) => new()
    {
        Status = ShardStatus.WrongShard,
        Epoch = epoch,
        Message = $"Shard {shard} on {nodeId}: the key does not belong to this shard at epoch {epoch}. Nothing was done.",
    };

    public ShardResponse ConditionFailed(Timestamp version, Epoch epoch) =>
        new() { Status = ShardStatus.ConditionFailed, Timestamp = version, Epoch = epoch };

    public ShardResponse Conflict(ReadOnlySpan<byte> key, string with) => new()
    {
        Status = ShardStatus.Conflict,
        LockedKey = key.IsEmpty ? null : key.ToArray(),
        Message = $"Shard {shard} on {nodeId}: key {Prefix(key)} has {with}. Nothing was written.",
    };

    public ShardResponse LocksLost(OperationId transaction) => new()
    {
        Status = ShardStatus.Conflict,
        Message = $"Shard {shard} on {nodeId}: transaction {transaction} has lost its locks, because its node did not answer for a while. "
            + "Nothing was written.",
    };

    public ShardResponse Locked(byte[] key, Mvcc.LockRecord met) => new()
    {
        Status = ShardStatus.Locked,
        Lock = met,
        LockedKey = key,
        Message = $"Shard {shard} on {nodeId}: key {Prefix(key)} has a lock of the undecided transaction {met.Transaction}. Nothing was done.",
    };

    public ShardResponse PessimisticallyLocked(byte[] key, OperationId holder, Timestamp age) => new()
    {
        Status = ShardStatus.PessimisticallyLocked,
        Lock = new Mvcc.LockRecord { Transaction = holder, Start = age, MinimumCommit = default, Primary = key, Value = [] },
        LockedKey = key,
        Message = $"Shard {shard} on {nodeId}: key {Prefix(key)} is locked for an update by transaction {holder}. Nothing was done.",
    };

    public ShardResponse TooManyLocks(long maximum, long actual) => new()
    {
        Status = ShardStatus.Overloaded,
        Message = $"Shard {shard} on {nodeId}: {actual:N0} pessimistic locks are held or waited for, of {maximum:N0} (Limits.ShardLocksMax). Nothing was done.",
        Value = [(byte)OverloadReason.ShardLocks],
    };

    public static ShardResponse Decided(Timestamp commit) => new() { Status = ShardStatus.Decided, Timestamp = commit };

    public static ShardResponse Missing() => new() { Status = ShardStatus.Missing };

    public ShardResponse Overloaded(string queue, long maximum, long actual, OverloadReason reason = OverloadReason.Unspecified) => new()
    {
        Status = ShardStatus.Overloaded,
        Message = $"Shard {shard} on {nodeId}: {queue} is full ({actual:N0} of {maximum:N0} bytes). Nothing was written.",
        Value = [(byte)reason],
    };

    public ShardResponse DiskFull(string reason) => new()
    {
        Status = ShardStatus.Overloaded,
        Message = $"Shard {shard} on {nodeId}: its disk cannot take writes at the moment ({reason}). Nothing was written.",
        Value = [(byte)OverloadReason.DiskFull],
    };

    public ShardResponse OutcomeUnknown() => new()
    {
        Status = ShardStatus.OutcomeUnknown,
        Message = $"Shard {shard} on {nodeId}: the write was proposed, and whether it is or will be committed is not known. Read before you try again.",
    };

    public ShardResponse HistoryGone(Timestamp wanted, Timestamp limit) => new()
    {
        Status = ShardStatus.HistoryGone,
        Message = $"Shard {shard} on {nodeId}: history is kept from {limit} on, {wanted} is before it. Nothing was done.",
    };

    public ShardResponse AheadOfOracle(Timestamp wanted, Timestamp last) => new()
    {
        Status = ShardStatus.AheadOfOracle,
        Message = $"Shard {shard} on {nodeId}: {wanted} is above the last timestamp of the cluster, {last}. Nothing was read.",
    };

    public ShardResponse TooOld(Timestamp known, Timestamp now, TimeSpan horizon) => new()
    {
        Status = ShardStatus.TooOld,
        Timestamp = now,
        Message = $"Shard {shard} on {nodeId}: the request began at {known}, more than {horizon} before {now}; what earlier attempts left "
            + $"may be forgotten. This attempt wrote nothing.",
    };

    public ShardResponse TracesGone(Timestamp begun, Timestamp limit, Timestamp now) => new()
    {
        Status = ShardStatus.TooOld,
        Timestamp = now,
        Message = $"Shard {shard} on {nodeId}: the request began at {begun}, and history is kept from {limit} on; what earlier attempts "
            + $"left may be forgotten. This attempt wrote nothing.",
    };

    public ShardResponse Faulted(Exception fault)
    {
        faulted(fault);
        return new()
        {
            Status = ShardStatus.Faulted,
            Message = $"Shard {shard} on {nodeId}: the replica is unavailable: {fault.Message} Nothing was done.",
        };
    }

    public ShardResponse TimedOut(string waitedFor, Exception? cause = null) => new()
    {
        Status = ShardStatus.TimedOut,
        Message = $"Shard {shard} on {nodeId}: the wait for {waitedFor} "
            + $"ended{(cause is null or OperationCanceledException ? "" : $" ({cause.Message})")}. Nothing was written.",
    };

    private static string Prefix(ReadOnlySpan<byte> key) =>
        key.Length <= 16 ? Convert.ToHexString(key) : Convert.ToHexString(key[..16]) + "...";
}
