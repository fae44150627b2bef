using System.Text;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Calls a function that may wait, such as <c>pg_sleep</c> or <c>pg_advisory_lock</c>, and returns one row with the result.
/// </summary>
internal sealed class SessionCallNode(string function, IReadOnlyList<BoundExpression> arguments, int slot) : PlanNode
{
    public const string EmitMessage = "pg_logical_emit_message";

    private static readonly SqlValue s_void = SqlValue.From("");

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => [(slot, SqlTypes.Unknown)];

    public static bool IsMonitoring(string name) => name is "pg_relation_size" or "pg_table_size" or "pg_indexes_size"
        or "pg_total_relation_size" or "pg_database_size" or "pg_tablespace_size" or "pg_stat_statements_reset"
        or "pg_stat_get_live_tuples" or "pg_stat_get_dead_tuples";

    public static bool IsOfSlots(string name) => name is "pg_current_wal_lsn" or "pg_current_wal_insert_lsn" or "pg_current_wal_flush_lsn"
        or "pg_create_logical_replication_slot" or "pg_replication_slot_advance" or "pg_drop_replication_slot" or EmitMessage;

    public override string Describe() => function;

    public override bool RunsRowByRow => true;

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        row[slot] = await EvaluateAsync(seed, run).ConfigureAwait(false);
        yield return [row];
    }

    /// <summary>Returns the result of the call without its row.</summary>
    public ValueTask<SqlValue> EvaluateAsync(SqlValue[] row, StatementRun run)
    {
        SqlValue[] values = RowComparer.KeyOf(arguments, row, run);
        return Array.Exists(values, static value => value.IsNull) ? new(SqlValue.Null) : CallAsync(values, run);
    }

    private async ValueTask<SqlValue> CallAsync(SqlValue[] values, StatementRun run)
    {
        if (function is "pg_sleep" or "pg_sleep_for" or "pg_sleep_until")
        {
            long now = Timestamps.ToMicroseconds(run.Context.Clock.GetUtcNow());
            double seconds = function switch
            {
                "pg_sleep" => double.IsNaN(values[0].Float) ? 0 : values[0].Float,
                "pg_sleep_for" => ((double)IntervalMath.AddTo(now, values[0].Interval, run.Context.TimeZone) - now) / 1e6,
                _ => ((double)values[0].Integer - now) / 1e6,
            };
            run.Session.Waits.StepAside();
            await run.Context.Server!.Session.Notices.SendAsync(run.Cancellation).ConfigureAwait(false);
            await Task.Delay(TimeSpan.FromSeconds(Math.Clamp(seconds, 0, TimeSpan.FromDays(30).TotalSeconds)), run.Cancellation)
                .ConfigureAwait(false);
            return s_void;
        }

        if (function is "pg_cancel_backend" or "pg_terminate_backend")
        {
            bool terminates = function == "pg_terminate_backend";
            return SqlValue.From(await run.Session
                .SignalAsync(run.Context.Server!, (int)values[0].Integer, terminates, run.Cancellation).ConfigureAwait(false));
        }

        if (function is "pg_blocking_pids" or "pg_isolation_test_session_is_blocked")
        {
            // A statement that asks about many sessions, or also reads pg_locks, sees them all at one moment.
            int[] blockers = await run.Session.FindBlockersAsync((int)values[0].Integer, run).ConfigureAwait(false);
            return function == "pg_blocking_pids"
                ? SqlValue.From(SqlArray.Of(SqlTypes.Int4, Array.ConvertAll(blockers, static blocker => SqlValue.From((long)blocker))))
                : SqlValue.From(values[1].Array.Elements.Any(each => !each.IsNull && blockers.Contains((int)each.Integer)));
        }

        if (function == EmitMessage && arguments[2].Type.IsString)
            values[2] = SqlValue.From(Encoding.UTF8.GetBytes(values[2].Text));
        if (IsOfSlots(function))
            return await run.Session.CallSlotFunctionAsync(function, values, run).ConfigureAwait(false);
        if (IsMonitoring(function))
        {
            bool isByName = arguments is [{ Type.IsString: true }];
            return await run.Session.CallMonitoringAsync(function, values, isByName, run).ConfigureAwait(false);
        }

        SessionAdvisoryLocks locks = run.Session.Locks;
        bool isShared = function.EndsWith("_shared", StringComparison.Ordinal);
        if (function == "pg_advisory_unlock_all")
        {
            await locks.ReleaseAllAsync().ConfigureAwait(false);
            return s_void;
        }

        if (function.StartsWith("pg_advisory_unlock", StringComparison.Ordinal))
            return SqlValue.From(await locks.ReleaseAsync(AdvisoryKey.Of(values), isShared).ConfigureAwait(false));
        bool waits = !function.StartsWith("pg_try_", StringComparison.Ordinal);
        bool isTaken = await locks.TakeAsync(AdvisoryKey.Of(values), isShared, function.Contains("_xact_", StringComparison.Ordinal), waits,
            run.Cancellation).ConfigureAwait(false);
        return waits ? s_void : SqlValue.From(isTaken);
    }
}
