using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>
/// Binds functions that may wait, such as advisory locks and <c>pg_sleep</c>. They run as plan steps before their expression, as subqueries
/// do.
/// </summary>
internal static class SessionCall
{
    public static bool IsSessionFunction(string name) =>
        name.StartsWith("pg_advisory_", StringComparison.Ordinal) || name.StartsWith("pg_try_advisory_", StringComparison.Ordinal)
            || name is "pg_sleep" or "pg_cancel_backend" or "pg_terminate_backend" or "pg_blocking_pids"
                or "pg_sleep_for" or "pg_sleep_until" or "pg_isolation_test_session_is_blocked"
            || SessionCallNode.IsMonitoring(name) || SessionCallNode.IsOfSlots(name) || TransactionCallNode.Runs(name);

    public static SlotValue Bind(PlanContext plan, FunctionCall call, BoundExpression[] arguments, Scope scope)
    {
        ResolvedFunction function = OverloadResolver.ResolveFunction(
            FunctionCatalog.BuiltIn, call.Name.Name, Array.ConvertAll(arguments, static argument => argument.Type), call.Position);
        BoundExpression[] cast = [.. arguments.Select(
            (argument, i) => plan.Types.CastImplicitly(argument, function.Arguments[i], call.Position))];
        int slot = plan.Layout.Allocate();
        SqlType type = function.Result.IsRow ? RowOfSlot(call.Name.Name) : function.Result;
        SlotValue value = new(type, TypeModifier.None, slot);
        bool isOfTransactions = TransactionCallNode.Runs(call.Name.Name);
        plan.HasWaitingCall = true;

        // A message is a write, so its query needs a transaction that commits, like one that calls a volatile function.
        plan.CallsVolatileRoutine |= call.Name.Name == SessionCallNode.EmitMessage;
        plan.ReadsSystemRelation |= isOfTransactions;

        // A stable function has no arguments here, so it runs once like an uncorrelated subquery, and can bound an index scan.
        QueryPlan query = new(
            isOfTransactions ? new TransactionCallNode(call.Name.Name, cast.FirstOrDefault(), value)
                : new SessionCallNode(call.Name.Name, cast, slot),
            [new OutputColumn(call.Name.Name, value)], IsCorrelated: function.Function.Volatility == Volatility.Volatile);
        int result = plan.Layout.Allocate();
        if (isOfTransactions)
            (plan.TransactionIdSlots ??= []).Add(result);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result) { Arguments = cast });
        return new SlotValue(type, TypeModifier.None, result);
    }

    private static SqlType RowOfSlot(string function) => SqlTypes.RecordOf([new("slot_name", SqlTypes.Name, TypeModifier.None),
        new(function == "pg_replication_slot_advance" ? "end_lsn" : "lsn", SqlTypes.Lsn, TypeModifier.None)]);
}
