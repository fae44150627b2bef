using System.Buffers.Binary;
using ShardForge.Mvcc;
using ShardForge.Replication.Staging;

namespace ShardForge.Admin.Recovery;

/// <summary>Finds the moment at which all surviving shards are cut, and decides the transactions that still hold locks.</summary>
/// <remarks>
/// Each replica has a prefix of its shard's log. Up to the lowest closed timestamp, all of them have every write (R13). That is seconds
/// behind, and more on an idle shard, so each later transaction is checked part by part. The moment is the latest one that is
/// <list type="number">
/// <item>below every transaction that lacks a part, or that cannot be checked, and</item>
/// <item>not later than any replica that may be behind has reached, unless the caller assumes that it was idle.</item>
/// </list>
/// A transaction has one commit timestamp, so a lower moment never splits one. See <c>docs/internals/recovery.md</c>.
/// </remarks>
internal sealed class RecoveryCut
{
    // An idle shard still gets an entry with a history limit every 10 s, which closes a timestamp 3 s behind.
    private const long SilenceMillisecondsMax = 20_000;

    private readonly SurvivingShards _shards;

    // The slots in which each transaction with staged writes was prepared, or null if only records of earlier rounds have survived.
    private readonly Dictionary<OperationId, SlotRange?> _staged = [];
    private readonly Dictionary<OperationId, TracedTransaction> _transactions = [];

    public RecoveryCut(SurvivingShards shards, LoggedWrites logged, bool assumeIdle, CancellationToken cancellationToken)
    {
        _shards = shards;
        Timestamp closed = shards.LowestClosed(except: null);
        foreach (SurvivingShard shard in shards.All)
            ReadLocksAndDecisions(shard, closed, cancellationToken);
        foreach (SurvivingShard shard in shards.All)
            ReadStaged(shard, closed);
        foreach (SurvivingShard shard in shards.All)
            ReadVersions(shard, logged, cancellationToken);
        foreach ((OperationId id, TracedTransaction transaction) in _transactions)
            Judge(id, transaction);
        RequireStaged();

        NewestWrite = shards.All.Select(static shard => shard.NewestWrite).DefaultIfEmpty().Max();
        foreach (SurvivingShard shard in shards.All.Where(shard => !shard.IsComplete && (!assumeIdle || shard.IsBehind)))
            Lower(shard.Reached);
        foreach (Survivor node in shards.Nodes)
            FindSilentShards(node, logged);

        Timestamp latest = shards.All.Select(static shard => shard.Reached).DefaultIfEmpty().Max();
        Lower(latest);
        HistoryLimit = shards.All.Select(static shard => shard.Replica.HistoryLimit).DefaultIfEmpty().Max();
        if (At < HistoryLimit)
            (Needed, At) = (At, latest);
    }

    /// <summary>The timestamp at which the shards are read.</summary>
    public Timestamp At { get; private set; } = Timestamp.Max;

    /// <summary>The moment that was needed, if its versions may be gone (R28). <see cref="At"/> is then the latest one.</summary>
    public Timestamp? Needed { get; }

    /// <summary>The highest history limit of any shard.</summary>
    public Timestamp HistoryLimit { get; }

    public Timestamp NewestWrite { get; }

    /// <summary>The number of transactions that are rolled back because their outcome was lost with a missing shard.</summary>
    public int UnknownOutcomes { get; private set; }

    /// <summary>Returns a shard's locks whose transactions committed by <see cref="At"/>.</summary>
    public Dictionary<byte[], (LockRecord Lock, Timestamp Commit)> CommittedLocksOf(SurvivingShard shard)
    {
        Dictionary<byte[], (LockRecord, Timestamp)> committed = new(ByteOrder.Instance);
        _shards.Visit(shard, KeySpace.Lock, (key, _, value) =>
        {
            LockRecord held = LockRecord.Decode(value);
            if (_transactions[held.Transaction].Commit is { IsZero: false } commit && commit <= At)
                committed[key.ToArray()] = (held, commit);
        }, CancellationToken.None);
        return committed;
    }

    /// <summary>Returns a shard's staged writes whose transactions committed by <see cref="At"/>.</summary>
    public StagedRecovery CommittedStagedOf(SurvivingShard shard) => new(shard.Engine, [.. StagedTransactions.Read(shard.Engine)
        .Where(static record => record.Phase != StagedPhase.Open)
        .Select(record => record with { Phase = StagedPhase.Committed, Commit = _transactions[record.Id].Commit })
        .Where(record => !record.Commit.IsZero && record.Commit <= At)]);

    private void Lower(Timestamp moment) => At = Timestamp.Earlier(At, moment);

    private TracedTransaction Trace(OperationId id, byte[] primary)
    {
        if (!_transactions.TryGetValue(id, out TracedTransaction? transaction))
            _transactions[id] = transaction = new TracedTransaction(primary);
        return transaction;
    }

    private void ReadLocksAndDecisions(SurvivingShard shard, Timestamp closed, CancellationToken cancellationToken)
    {
        _shards.Visit(shard, KeySpace.Lock, (key, _, value) =>
        {
            LockRecord held = LockRecord.Decode(value, withValue: false);
            TracedTransaction transaction = Trace(held.Transaction, held.Primary);
            transaction.HighestLock = Timestamp.Later(transaction.HighestLock, held.MinimumCommit);
            transaction.IsExplicit |= held.IsExplicit;
            if (key.SequenceEqual(held.Primary))
                transaction.Others = held.SecondaryKeys;
            shard.NewestWrite = Timestamp.Later(shard.NewestWrite, held.MinimumCommit);
        }, cancellationToken);
        _shards.Visit(shard, KeySpace.Operation, (key, suffix, value) =>
        {
            if (suffix[0] != (byte)OperationRecordKind.Decision || OperationRecord.Read(value) is not { IsCommitted: true } decision
                || decision.Timestamp <= closed)
                return;
            OperationId id = new(BinaryPrimitives.ReadUInt64BigEndian(suffix[1..]), BinaryPrimitives.ReadUInt64BigEndian(suffix[9..]));
            TracedTransaction transaction = Trace(id, key.ToArray());
            (transaction.Commit, transaction.Others) = (decision.Timestamp, OperationRecord.ReadOthers(value));
        }, cancellationToken);
    }

    // A transaction with staged writes is decided like any other that writes its outcome key (R88).
    private void ReadStaged(SurvivingShard shard, Timestamp closed)
    {
        foreach ((OperationId id, StagedReach? reach) in StagedRecovery.FindCommitted(shard.Engine, closed))
            TraceStaged(id, reach, isFinal: true);
        foreach (StagedTransaction record in StagedTransactions.Read(shard.Engine))
        {
            TracedTransaction transaction = TraceStaged(
                record.Id, record.Reach, isFinal: record.Phase is StagedPhase.Prepared or StagedPhase.Committed);
            if (record.Phase == StagedPhase.Committed)
                (transaction.Commit, shard.NewestWrite) = (record.Commit, Timestamp.Later(shard.NewestWrite, record.Commit));
            else if (transaction.HighestLock.IsZero)
                transaction.HighestLock = record.Age;
        }
    }

    private TracedTransaction TraceStaged(OperationId id, StagedReach? reach, bool isFinal)
    {
        _staged[id] = isFinal ? reach?.Slots : _staged.GetValueOrDefault(id);
        return Trace(id, StagingRequests.OutcomeKeyOf(id, reach));
    }

    // Every shard of the reach was prepared before the commit timestamp was issued (R87). A replica that shows neither that nor a later
    // write is behind.
    private void RequireStaged()
    {
        foreach (SurvivingShard shard in _shards.All.Where(static shard => !shard.IsComplete))
        {
            List<StagedTransaction> records = StagedTransactions.Read(shard.Engine);
            foreach ((OperationId id, SlotRange? reach) in _staged)
            {
                if (_transactions[id].Commit <= shard.Reached || reach?.Overlaps(shard.Replica.AppliedShape.Slots) == false
                    || records.Exists(record => record.Id == id && record.Phase != StagedPhase.Open))
                    continue;
                shard.IsBehind = true;
                Lower(_transactions[id].Commit.Previous);
            }
        }
    }

    private void ReadVersions(SurvivingShard shard, LoggedWrites logged, CancellationToken cancellationToken)
    {
        Timestamp closed = _shards.LowestClosed(except: shard);
        _shards.Visit(shard, KeySpace.Version, (_, suffix, value) =>
        {
            Timestamp commit = MvccKey.ReadSuffix(suffix);
            shard.NewestWrite = Timestamp.Later(shard.NewestWrite, commit);
            OperationId id = VersionHeader.Read(value, out int _).Operation;

            // A version proves its transaction's commit, even if the decision was lost with the primary (R15).
            if (_transactions.TryGetValue(id, out TracedTransaction? transaction))
                transaction.Commit = commit;
            else if (commit <= closed || id.IsNone)
                return;
            else if (!logged.TryFind(id, out byte[]? primary))
                Lower(commit.Previous);
            else if (primary is not null)
                Trace(id, primary).Commit = commit;
        }, cancellationToken);
    }

    private void Judge(OperationId id, TracedTransaction transaction)
    {
        SurvivingShard? primary = _shards.OwnerOf(transaction.Primary);
        if (transaction.Commit.IsZero && primary is not null
            && MvccReader.ReadOperation(primary.Engine, transaction.Primary, OperationRecordKind.Decision, id) is { } decision)
        {
            // A commit that was not read before is below every closed timestamp, so it is whole.
            transaction.Commit = decision.Timestamp;
            return;
        }

        (byte[] Key, SurvivingShard? Shard)[] unlocked = [.. transaction.Others.Prepend(transaction.Primary)
            .Select(key => (Key: key, Shard: _shards.OwnerOf(key))).Where(part => !IsLocked(part.Shard, part.Key, id))];
        if (transaction.Commit.IsZero)
            Decide(id, transaction, primary, unlocked);
        else
            RequireParts(transaction.Commit, unlocked);
    }

    private static bool IsLocked(SurvivingShard? shard, byte[] key, OperationId id) =>
        shard is not null && MvccReader.ReadLock(shard.Engine, key) is { } held && LockView.Read(held).Transaction == id;

    private void RequireParts(Timestamp commit, (byte[] Key, SurvivingShard? Shard)[] unlocked)
    {
        foreach ((byte[] key, SurvivingShard? shard) in unlocked)
        {
            if (shard is { IsComplete: false } && commit > shard.Closed
                && MvccReader.ReadHeader(shard.Engine, key, commit).Timestamp != commit)
            {
                shard.IsBehind = true;
                Lower(commit.Previous);
            }
        }
    }

    // R17, except that a lock or a decision that is not there may have been lost instead of never written.
    private void Decide(
        OperationId id, TracedTransaction transaction, SurvivingShard? primary, (byte[] Key, SurvivingShard? Shard)[] unlocked)
    {
        if ((transaction.IsExplicit && primary is { IsComplete: true }) || Array.Exists(unlocked, part => part.Shard is { } shard
            && (shard.IsComplete || MvccReader.ReadOperation(shard.Engine, part.Key, OperationRecordKind.Mark, id) is not null)))
            return;
        if (Array.Exists(unlocked, static part => part.Shard is null))
        {
            UnknownOutcomes++;
            return;
        }

        if (unlocked.Length == 0 && !transaction.IsExplicit)
        {
            transaction.Commit = transaction.HighestLock;
            return;
        }

        // It may have committed, and later transactions may have read its values. If so, it committed at or above each of its locks, and
        // a lost lock lies above the closed timestamp of its shard.
        Timestamp below = transaction.HighestLock.Previous;
        foreach ((_, SurvivingShard? shard) in unlocked)
            (shard!.IsBehind, below) = (true, Timestamp.Later(below, shard.Closed));
        primary!.IsBehind |= unlocked.Length == 0;
        Lower(below);
    }

    // Finds replicas that are behind although no transaction lacks a part, as when only single-shard writes were lost.
    private void FindSilentShards(Survivor node, LoggedWrites logged)
    {
        SurvivingShard[] unconfirmed = [.. _shards.All.Where(shard => shard.Node == node && !shard.IsComplete)];
        Timestamp heard = _shards.All.Where(shard => shard.Node == node).Select(static shard => shard.Reached)
            .Append(logged.NewestOn(node)).Max();

        // The node has missed a write to one of its own replicas, so it was down or cut off by then.
        bool hasMissed = _shards.All.Any(shard => shard.NewestWrite > heard && shard.Members.Any(member => member.NodeId == node.NodeId));
        Timestamp limit = _shards.All.Select(static shard => shard.Replica.HistoryLimit).DefaultIfEmpty().Max();
        foreach (SurvivingShard shard in unconfirmed)
        {
            // While a long snapshot holds the history limit back, no idle shard gets entries, and silence means nothing.
            bool isSilent = IsLongBefore(shard.Reached) && (shard.Replica.HistoryLimit < limit || IsLongBefore(heard));
            if (!isSilent && !hasMissed)
                continue;
            shard.IsBehind = true;
            Lower(isSilent ? shard.Reached : heard);
        }
    }

    private bool IsLongBefore(Timestamp moment) => NewestWrite.Milliseconds - moment.Milliseconds > SilenceMillisecondsMax;

    /// <summary>A transaction across shards that holds a lock, or has committed after the lowest closed timestamp.</summary>
    private sealed class TracedTransaction(byte[] primary)
    {
        public byte[] Primary => primary;

        /// <summary>The other keys, which are known only if the primary's lock or decision has survived.</summary>
        public IReadOnlyList<byte[]> Others { get; set; } = [];

        public Timestamp HighestLock { get; set; }

        public bool IsExplicit { get; set; }

        /// <summary>The commit timestamp, or zero if the transaction is not known to have committed.</summary>
        public Timestamp Commit { get; set; }
    }
}
