using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Executor;
using ShardForge.Sql.PgCatalog.Events;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Fires the event triggers of a DDL statement, in its transaction. A statement that restarts fires them again.</summary>
/// <remarks><code>ddl_command_start ─► the statement ─► table_rewrite ─► sql_drop ─► ddl_command_end</code></remarks>
internal sealed class EventTriggerRunner(SqlSession session, DdlContext context, string tag)
{
    private DdlContext _current = context;

    public async ValueTask<StatementResult> RunAsync(Statement statement, Func<DdlContext, ValueTask<StatementResult>> run)
    {
        // An index that an earlier attempt has filled may have entries for rows that a trigger wrote in that attempt.
        if (Find(EventTrigger.CommandStart).Length > 0)
            _current.Schema.Job.Filled = null;
        await FireAsync(new EventCall(EventTrigger.CommandStart, tag)).ConfigureAwait(false);
        DdlContext before = _current;
        StatementResult result = await run(before).ConfigureAwait(false);
        await ReloadAsync().ConfigureAwait(false);

        DdlOutcome outcome = new(statement, before, _current);
        Lazy<IReadOnlyList<SqlValue[]>> commands = new(new CommandReport(outcome, tag).Read);
        foreach ((uint, int) rewrite in new RewriteReport(outcome).Read())
            await FireAsync(new EventCall(EventTrigger.Rewrite, tag) { Rewrite = rewrite }).ConfigureAwait(false);
        if (Find(EventTrigger.Drop).Length > 0 && new DropReport(outcome).Read() is { Count: > 0 } dropped)
            await FireAsync(new EventCall(EventTrigger.Drop, tag) { DroppedObjects = dropped, Commands = commands }).ConfigureAwait(false);
        await FireAsync(new EventCall(EventTrigger.CommandEnd, tag) { Commands = commands }).ConfigureAwait(false);
        return result;
    }

    private EventTrigger[] Find(string occasion) =>
    [
        .. _current.Catalog.Defined.EventTriggers
            .Where(each => each.Event == occasion && (each.Tags.Count == 0 || each.Tags.Contains(tag, StringComparer.Ordinal))
                && (each.Mode == TriggerMode.Always
                    || each.Mode == (session.Settings.View.IsReplica ? TriggerMode.Replica : TriggerMode.Origin)))
            .OrderBy(static each => each.Name, StringComparer.Ordinal),
    ];

    private async ValueTask FireAsync(EventCall call)
    {
        foreach (EventTrigger trigger in Find(call.Event))
        {
            // An earlier trigger may have dropped this one with its function.
            if (!_current.Catalog.Defined.Routines.TryGetValue(trigger.Function, out Routine? function))
                continue;
            StatementRun run = session.CreateRun(_current.Catalog, _current.Store, _current.Evaluation, _current.Cancellation);
            await using ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
            RoutineInvocation invocation = new(new RoutineInstance(function, [], SqlTypes.Void), [], _current.Catalog) { Event = call };
            await RoutineCall.RunAsync(invocation, run).ConfigureAwait(false);
            await ReloadAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Goes on with the catalog and the settings that the last step has left, and with the latest rows.</summary>
    private async ValueTask ReloadAsync()
    {
        _current.Store.LeaveSnapshot();
        CatalogImage catalog = await _current.Store.ReadCatalogAsync(session.Engine.Catalogs, onlyReads: false, _current.Cancellation)
            .ConfigureAwait(false);
        _current = new DdlContext(_current.Store, catalog, session.Renew(_current.Evaluation, catalog), _current.Cancellation);
    }
}
