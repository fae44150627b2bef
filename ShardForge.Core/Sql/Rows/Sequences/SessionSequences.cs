using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>One session's access to sequences. It remembers the numbers that it returned, for <c>currval</c> and <c>lastval</c>.</summary>
/// <remarks>Values that were used are never rolled back.</remarks>
internal sealed class SessionSequences(IRowsSession session)
{
    private const int RememberedDrawsMax = 8;

    // The first numbers of this attempt of an autocommit statement, with the ids of their sequences' states.
    private readonly List<(long StateId, long Number)> _drawn = [];

    // The numbers that the next calls get: those of the attempt before, or those that were drawn for the statements of a batch.
    private readonly List<(long StateId, long Number)> _ahead = [];

    // The ids of the sequence states that the open transaction has created. No other session knows them yet.
    private readonly HashSet<long> _private = [];

    // For each sequence oid: the calls that the current batch of rows will still make, and the numbers already taken for them.
    private readonly Dictionary<uint, (long Calls, NumberRun Numbers)> _expected = [];

    // The last definition that had to be asked for. It holds for the rest of its statement, which keeps the sequence's lock.
    private (WeakReference Statement, SequenceRule Rule)? _asked;

    private ClusterSequences Cluster => session.Engine.Sequences;

    /// <summary>The id of the sequence that <c>lastval</c> reads, or null if the session has taken no number.</summary>
    public long? LastSequence => Shown.LastSequence;

    public ShownNumbers Shown { get; set; } = ShownNumbers.None;

    public bool IsInBatch => _expected.Count > 0;

    /// <summary>Announces calls of the sequence with that OID, until <see cref="EndBatch"/>. See <c>SequenceBatch</c>.</summary>
    public void Expect(uint sequence, long calls) => _expected[sequence] = (_expected.GetValueOrDefault(sequence).Calls + calls, default);

    public void EndBatch() => _expected.Clear();

    /// <summary>Separates the attempts of autocommit statements. The retry of one that skipped its locks gets the same numbers.</summary>
    public void EndAttempt(bool drawsAgain)
    {
        _ahead.Clear();
        if (drawsAgain)
            _ahead.AddRange(_drawn);
        _drawn.Clear();
    }

    /// <summary>Draws the numbers for calls that have already arrived, with one request for each sequence (R83).</summary>
    public async ValueTask DrawAheadAsync(List<Sequence> calls, CancellationToken cancellationToken)
    {
        foreach (IGrouping<long, Sequence> same in calls.GroupBy(static sequence => sequence.StateId))
        {
            int missing = same.Count() - _ahead.Count(each => each.StateId == same.Key);
            if (missing > 0)
                KeepAhead(same.First(), await AskAsync(same.First(), missing, cancellationToken).ConfigureAwait(false));
        }
    }

    /// <summary>Keeps numbers that were just drawn for the next calls.</summary>
    public void KeepAhead(Sequence sequence, NumberRun numbers)
    {
        Cluster.Pools.NoteDirectDraw(sequence);
        for (; numbers.Count > 0; numbers = numbers.Split(1).Left)
            _ahead.Add((sequence.StateId, numbers.First));
    }

    /// <summary>Whether another node serves both the number and the lock of a new key, so that one request does (R125).</summary>
    public bool IsServedWithLocks(NumberedKey key, TransactionStore store) =>
        key.Sequence.Cache <= 1 && Cluster.IsServedBeside(key.Sequence.StateId, key.Table.Home)
        && ScopeOf(key.Sequence) == SequenceScope.Committed && store.Transaction.Writes.Staged is null;

    /// <summary>Returns the number that a coming call will get, or null if it has not been drawn.</summary>
    public long? PeekAhead(Sequence sequence, int skipped)
    {
        foreach ((long stateId, long number) in _ahead)
        {
            if (stateId == sequence.StateId && skipped-- == 0)
                return number;
        }

        return null;
    }

    /// <summary>Drops the numbers of statements that will not run, because their batch has failed. They leave a gap.</summary>
    public void DropAhead() => _ahead.Clear();

    private ValueTask<NumberRun> AskAsync(Sequence sequence, long count, CancellationToken cancellationToken) =>
        Cluster.TakeAsync(sequence, ScopeOf(sequence), count, cancellationToken);

    /// <summary>Draws a number in the order of calls on all nodes (R75), as <c>nextval</c> and the columns without a pool do.</summary>
    public ValueTask<long> NextAsync(Sequence sequence, CancellationToken cancellationToken) =>
        NextAsync(sequence, key: null, statement: null, cancellationToken);

    /// <summary>Draws the number for a key that has a pool (R291).</summary>
    public ValueTask<long> NextAsync(NewKey key, object statement, CancellationToken cancellationToken) =>
        NextAsync(key.Column.Sequence, key, statement, cancellationToken);

    // Every number that a session sees passes here. Whichever source it has, it is above the earlier ones of its transaction.
    private async ValueTask<long> NextAsync(Sequence sequence, NewKey? key, object? statement, CancellationToken cancellationToken)
    {
        uint oid = Oids.Of(sequence.Id);
        (long calls, NumberRun numbers) = key is null ? _expected.GetValueOrDefault(oid) : default;
        if (numbers.Count == 0)
        {
            using CallLock held = await LockAsync(sequence, cancellationToken).ConfigureAwait(false);
            if (TakeAhead(sequence) is { } ahead)
            {
                numbers = ahead;
            }
            else if (key is { } pooled && ScopeOf(sequence) == SequenceScope.Committed)
            {
                SequenceRule newest = Cluster.Server.TryResolveNow(SequenceRule.Of(sequence))
                    ?? await ResolveOnceAsync(sequence, statement!, cancellationToken).ConfigureAwait(false);
                if (await Cluster.Pools.TakeAsync(pooled, newest, cancellationToken).ConfigureAwait(false) is { } number)
                    numbers = new NumberRun(number, newest.Increment, 1);
            }
            else
            {
                numbers = await AskAsync(sequence, Math.Max(calls, 1), cancellationToken).ConfigureAwait(false);
                Cluster.Pools.NoteDirectDraw(sequence);
            }
        }

        if (numbers.Count == 0)
        {
            SequenceRule rule = await ResolveAsync(sequence, cancellationToken).ConfigureAwait(false);
            (string bound, long value) = rule.Increment > 0 ? ("maximum", rule.Max) : ("minimum", rule.Min);
            throw new SqlException(SqlState.SequenceLimit, $"nextval: reached {bound} value of sequence \"{sequence.Name}\" ({value})");
        }

        if (calls > 0)
            _expected[oid] = (calls - 1, numbers.Split(1).Left);
        Shown = Shown.AfterDrawing(sequence.Id, numbers.First);
        if (key is null && _drawn.Count < RememberedDrawsMax)
            _drawn.Add((sequence.StateId, numbers.First));
        return numbers.First;
    }

    /// <summary>Takes a number from a pool for a coming call, or returns null if that needs a request.</summary>
    public long? TryDrawAhead(NewKey key)
    {
        Sequence sequence = key.Column.Sequence;
        if (ScopeOf(sequence) != SequenceScope.Committed || Cluster.Server.TryResolveNow(SequenceRule.Of(sequence)) is not { } rule
            || Cluster.Pools.TryTake(key, rule) is not { } number)
            return null;
        _ahead.Add((sequence.StateId, number));
        return number;
    }

    private NumberRun? TakeAhead(Sequence sequence)
    {
        if (_ahead.Count == 0 || PeekAhead(sequence, skipped: 0) is not { } number)
            return null;
        _ahead.Remove((sequence.StateId, number));
        return new NumberRun(number, sequence.Increment, 1);
    }

    /// <summary>Stores the state of a sequence that the transaction creates or restarts.</summary>
    public Task CreateAsync(
        Sequence sequence, SequenceState first, ClientTransaction transaction, bool isOfTruncate, CancellationToken cancellationToken)
    {
        if (_private.Count == 0)
            transaction.OnEnd += _private.Clear;
        _private.Add(sequence.StateId);
        return Cluster.Server.SetAsync(
            sequence.StateId, first, isOfTruncate ? SystemTransactions.ForDrops : SystemTransactions.Options, cancellationToken);
    }

    public async ValueTask SetAsync(Sequence sequence, SequenceState state, CatalogImage catalog, CancellationToken cancellationToken)
    {
        using CallLock held = await LockAsync(sequence, cancellationToken).ConfigureAwait(false);
        SequenceRule rule = await ResolveAsync(sequence, cancellationToken).ConfigureAwait(false);
        if (state.Last < rule.Min || state.Last > rule.Max)
        {
            throw new SqlException(SqlState.NumberOutOfRange,
                $"setval: value {state.Last} is out of bounds for sequence \"{sequence.Name}\" ({rule.Min}..{rule.Max})");
        }

        await Cluster.SetAsync(rule, isCached: sequence.Cache > 1, state, cancellationToken).ConfigureAwait(false);
        if (ScopeOf(sequence) != SequenceScope.Private
            && catalog.Tables.Any(table => table.IsByParent && table.Columns.Any(column => column.SequenceId == sequence.Id)))
            await Cluster.Pools.ForgetEverywhereAsync(rule.StateId).WaitAsync(cancellationToken).ConfigureAwait(false);
        if (state.IsCalled)
            Shown = Shown.With(sequence.Id, state.Last);
    }

    /// <summary>Returns the sequence's current state, regardless of the statement's snapshot.</summary>
    public async ValueTask<SequenceState> ReadAsync(Sequence sequence, CancellationToken cancellationToken)
    {
        SequenceRule rule = SequenceRule.Of(sequence);
        try
        {
            rule = await ResolveAsync(sequence, cancellationToken).ConfigureAwait(false);
        }
        catch (SqlException error) when (error.SqlState == SqlState.UndefinedTable)
        {
            // Listing all sequences must not fail because one of them was just dropped.
        }

        return await Cluster.Server.ReadAsync(rule, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Runs DISCARD SEQUENCES, so that the next user of a pooled connection cannot see the previous user's <c>currval</c>.
    /// </summary>
    public void Forget() => Shown = ShownNumbers.None;

    public static SqlException NoLastValue() => new(SqlState.NotInRequiredState, "lastval is not yet defined in this session");

    /// <summary>
    /// Returns the session's last value from a sequence (<c>currval</c>), or from any sequence if the argument is null (<c>lastval</c>).
    /// </summary>
    public long GetCurrent(Sequence? sequence)
    {
        if (sequence is null)
            return LastSequence is not null ? Shown.LastNumber : throw NoLastValue();
        return Shown.Find(sequence.Id)
            ?? throw new SqlException(SqlState.NotInRequiredState,
                $"currval of sequence \"{sequence.Name}\" is not yet defined in this session");
    }

    /// <summary>
    /// Takes ROW EXCLUSIVE on the sequence, so that ALTER SEQUENCE and the transactions that call it wait for each other. After a wait the
    /// statement need not be planned again, because the newest definition applies (R77).
    /// </summary>
    private async ValueTask<CallLock> LockAsync(Sequence sequence, CancellationToken cancellationToken)
    {
        if (ScopeOf(sequence) == SequenceScope.Private)
            return default;
        SessionTableLocks locks = session.TableLocks;
        int mark = locks.Mark;
        await locks.TakeAsync(new TableLock(sequence.Id, TableLockMode.RowExclusive), waits: true, cancellationToken).ConfigureAwait(false);
        return locks.Shared.Transaction is null ? new CallLock(locks, mark) : default;
    }

    /// <summary>
    /// Releases the sequence lock right after the call, for an autocommit query, which has no transaction end to release it.
    /// </summary>
    private readonly struct CallLock(SessionTableLocks? locks, int mark) : IDisposable
    {
        public void Dispose() => locks?.ReleaseSince(mark);
    }

    private ValueTask<SequenceRule> ResolveAsync(Sequence sequence, CancellationToken cancellationToken) =>
        Cluster.Server.ResolveAsync(SequenceRule.Of(sequence), ScopeOf(sequence), cancellationToken);

    private async ValueTask<SequenceRule> ResolveOnceAsync(Sequence sequence, object statement, CancellationToken cancellationToken)
    {
        if (_asked is { } asked && asked.Rule.Id == sequence.Id && ReferenceEquals(asked.Statement.Target, statement))
            return asked.Rule;
        SequenceRule rule = await ResolveAsync(sequence, cancellationToken).ConfigureAwait(false);
        _asked = (new WeakReference(statement), rule);
        return rule;
    }

    private SequenceScope ScopeOf(Sequence sequence)
    {
        if (_private.Contains(sequence.StateId) || sequence.Schema == session.Settings.TemporarySchema)
            return SequenceScope.Private;
        return session.Transaction.Store is { Schema: not null } store
            && store.Transaction.Writes.Contains(store.Place(CatalogRows.KeyOfSequence(sequence.Id)))
            ? SequenceScope.Altered : SequenceScope.Committed;
    }
}
