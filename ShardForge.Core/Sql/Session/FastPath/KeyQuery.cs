using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>Runs the <c>point_read</c> and <c>short_scan</c> fast paths, in autocommit or at READ COMMITTED. Thread-safe.</summary>
/// <remarks>
/// <para>A point read takes no snapshot timestamp. It gets the newest version of the row (R08), and then checks that the catalog version is
/// still the one that the plan was made for. If this node leads both shards, it reads the row first and the catalog version second.
/// Otherwise it requests both in parallel, in one round trip. If the row may have been written after the call began, it may belong to a
/// newer schema, so the catalog version is requested once more.</para>
/// <para>A short scan needs this node to lead the shards and to host the timestamp oracle. It reads all rows at a fresh timestamp before it
/// returns, so no snapshot has to stay open.</para>
/// <para>With a lease on the table, both read this node's replicas at the lease's snapshot (R96).</para>
/// <para>In every other case the methods return null, and the statement takes the general path. That includes a key which the
/// transaction may have staged (R84), because only its shard knows that write.</para>
/// </remarks>
internal sealed class KeyQuery
{
    // A range that had too many rows or was being written may fail again, so each failure in a row doubles the calls that do not try.
    private const int CallsSkippedMax = 32;

    private readonly StatementPlan _plan;
    private readonly TableScanNode _scan;
    private readonly ShortScan _range;
    private readonly SqlType[] _givenTypes;
    private readonly string _settings;
    private readonly bool _isOneRow, _mayReadClock;
    private int _callsToSkip, _lastSkip;        // Races are harmless, because an approximate count is enough.
    private ulong _seenWritten;     // The commit timestamp of a row that an earlier call read, so it precedes the current call.

    public KeyQuery(StatementPlan plan, SqlType[] givenTypes, string settings)
    {
        (_plan, _givenTypes, _settings) = (plan, givenTypes, settings);
        _scan = FastPathPlanner.FindPureScan(plan)!.WithProjection([.. plan.Rows.Columns.Select(static column => column.Value)]);
        _range = new ShortScan(_scan);
        (Columns, Scanned) = (ResultRows.Describe(plan), _scan.Scanned);
        _isOneRow = (plan.FastPaths & FastPaths.PointRead) != FastPaths.None;
        _mayReadClock = StatementParameter.MayReadClock(plan.ParameterTypes);
    }

    public ResultColumn[] Columns { get; }

    public UsageKey Scanned { get; }

    /// <summary>The counters of the statement's statistics. The query runs for one role only, so they belong to one entry.</summary>
    public StatementEntry.Counter?[] Counters { get; set; } = [];

    public bool IsOf(StatementPlan plan) => ReferenceEquals(plan, _plan);

    /// <summary>Runs the query on the caller's thread, or returns null if it would have to wait or needs the general path.</summary>
    /// <remarks>
    /// <paramref name="store"/> belongs to the open transaction, and is null in autocommit. <paramref name="room"/> is a list whose rows
    /// are no longer needed; it may be cleared and returned with the result.
    /// </remarks>
    public List<SqlValue[]>? TryRunNow(
        SqlSession session, StatementParameter[] parameters, TransactionStore? store, List<SqlValue[]> room)
    {
        TransactionWrites? own = store?.Transaction.Writes;
        TransactionContext context = session.Engine.Client.Context;
        try
        {
            if (!_isOneRow)
                return own?.Count > 0 ? null : TryReadRange(session, parameters);
            return !session.Engine.Catalogs.Version.SeemsElsewhere
                && TryBegin(session, parameters, wantsKey: true) is ({ } run, { } row, { } key) && own?.Staged?.Covers(key) != true
                && ((own is not null && own.TryGet(key, out byte[]? value)) || context.Reads.TryGet(key, Timestamp.Max, out value)
                    || (LeasedSnapshot.Find(session, _plan) is { IsZero: false } leased && context.Reads.TryGet(key, leased, out value)))
                && session.Engine.Catalogs.IsCurrent(_plan.Catalog, context, Timestamp.Max) && !_scan.NeedsLargeValues(value)
                ? Finish(session, run, row, key, value, room) : null;
        }
        catch (Exception error) when (FastPathRun.GivesUpAt(error))
        {
            return null;
        }
    }

    /// <summary>Runs the query, asking other nodes if necessary. Returns null if it needs the general path.</summary>
    public async ValueTask<StatementResult?> TryRunAsync(
        SqlSession session, StatementParameter[] parameters, TransactionStore? store, CancellationToken cancellationToken)
    {
        TransactionWrites? own = store?.Transaction.Writes;
        cancellationToken.ThrowIfCancellationRequested();
        List<SqlValue[]> room = [];
        if (TryRunNow(session, parameters, store, room) is { } rows)
            return ResultOf(session, rows);
        if (!_isOneRow)
            return null;
        TransactionContext context = session.Engine.Client.Context;
        CatalogReader catalogs = session.Engine.Catalogs;
        try
        {
            if (TryBegin(session, parameters, wantsKey: true) is not ({ } run, { } row, { } key) || own?.Staged?.Covers(key) == true)
                return null;
            Timestamp beforeCall = Timestamp.Later(context.Timestamps.LastKnown, new(Volatile.Read(ref _seenWritten)));
            SharedKey.Newest version = catalogs.Version.AskNewest(context);
            (byte[]? value, Timestamp at) = own is not null && own.TryGet(key, out byte[]? written)
                ? (written, default) : await context.Reads.AskAsync(key, readAt: null, cancellationToken).ConfigureAwait(false);
            if (at > beforeCall)
            {
                Volatile.Write(ref _seenWritten, at.Value);
                version = catalogs.Version.AskNewest(context);
            }

            return catalogs.IsVersionOf(await version.WaitAsync(cancellationToken).ConfigureAwait(false), _plan.Catalog)
                && !_scan.NeedsLargeValues(value) ? ResultOf(session, Finish(session, run, row, key, value, room)) : null;
        }
        catch (Exception error) when (FastPathRun.GivesUpAt(error) && !cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    private List<SqlValue[]>? TryReadRange(SqlSession session, StatementParameter[] parameters)
    {
        if (_callsToSkip > 0)
        {
            _callsToSkip--;
            return null;
        }

        if (TryBegin(session, parameters, wantsKey: false) is not ({ } run, { } seed, _))
            return null;
        TransactionContext context = session.Engine.Client.Context;
        CatalogReader catalogs = session.Engine.Catalogs;
        Timestamp now = LeasedSnapshot.Find(session, _plan);
        if (now.IsZero && ((now = context.Timestamps.NextAtOnce()).IsZero || !catalogs.IsCurrent(_plan.Catalog, context, now)))
            return null;
        if (_range.TryRead(context.Reads, now, run, seed, out int rowsRead) is { } rows)
        {
            (session.FastPathRowsRead, _lastSkip) = (rowsRead, 0);
            context.Instruments.Count(FastPaths.ShortScan);
            return rows;
        }

        if (!_scan.IsUniqueLookup)
            (_callsToSkip, _lastSkip) = (_lastSkip, Math.Clamp(2 * _lastSkip, 1, CallsSkippedMax));
        return null;
    }

    private (StatementRun? Run, SqlValue[]? Row, byte[]? Key) TryBegin(SqlSession session, StatementParameter[] parameters, bool wantsKey)
    {
        if (session.Settings.View.Key != _settings || !PreparedText.HasTypes(_givenTypes, parameters))
            return default;
        FastPathRun run = FastPathRun.Begin(session, _plan, parameters, _mayReadClock);
        return (run.Statement, run.Row, wantsKey ? _scan.SingleKeyOf(run.Statement, run.Row) : null);
    }

    private List<SqlValue[]> Finish(
        SqlSession session, StatementRun run, SqlValue[] row, byte[] key, byte[]? value, List<SqlValue[]> room)
    {
        room.Clear();
        if (value is not null && _scan.Project(key, value, row, run) is { } shown)
            room.Add(shown);
        session.FastPathRowsRead = value is null ? 0 : 1;
        session.Engine.Client.Context.Instruments.Count(FastPaths.PointRead);
        return room;
    }

    /// <summary>Adds the call that has just succeeded to the session's tally.</summary>
    public void Count(SqlSession session)
    {
        RelationUsage usage = session.Tally.Of(Scanned);
        usage.Scans++;
        usage.RowsRead += session.FastPathRowsRead;
    }

    private StatementResult ResultOf(SqlSession session, List<SqlValue[]> rows)
    {
        Count(session);
        return new StatementResult { Tag = _plan.Tag, Columns = Columns, HasRows = true, Rows = rows.ToBatches() };
    }
}
