using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>
/// Binds <c>nextval</c> and the other sequence functions. They access storage asynchronously, so they run as plan steps before their
/// expression, as subqueries do.
/// </summary>
internal static class SequenceCall
{
    private static readonly SqlType[] s_types = [SqlTypes.RegClass, SqlTypes.Int8, SqlTypes.Boolean];

    public static bool IsSequenceFunction(string name) =>
        name is "nextval" or "currval" or "lastval" or "setval" or "pg_sequence_last_value";

    public static SlotValue Bind(PlanContext plan, FunctionCall call, BoundExpression[] arguments, Scope scope)
    {
        string function = call.Name.Name;
        bool fits = function switch { "lastval" => arguments is [], "setval" => arguments.Length is 2 or 3, _ => arguments is [_] };
        BoundExpression[] cast = !fits ? throw Unknown() : [.. arguments.Select((argument, i) => plan.Types.Convert(
            argument, s_types[i], TypeModifier.None, i == 0 ? CastContext.Explicit : CastContext.Implicit, call.Position)
                ?? throw Unknown())];
        uint oid = cast is [ConstantValue { Value.IsNull: false } named, ..] ? (uint)named.Value.Integer : 0;
        plan.HasWaitingCall = true;
        if (function is "nextval" or "setval")
            plan.Sequences.NoteDraw(oid);
        else
            plan.Sequences.NoteRead(oid);
        int slot = plan.Layout.Allocate();
        SlotValue value = new(SqlTypes.Int8, TypeModifier.None, slot);
        QueryPlan query = new(new SequenceNode(function, cast, slot), [new OutputColumn(function, value)], IsCorrelated: true);
        int result = plan.Layout.Allocate();
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result) { Arguments = cast });
        return new SlotValue(SqlTypes.Int8, TypeModifier.None, result);

        SqlException Unknown() => new(SqlState.UndefinedFunction,
            $"function {function}({string.Join(", ", arguments.Select(static argument => argument.Type))}) does not exist", call.Position);
    }

    /// <summary>Plans a sequence in FROM, which returns one row with the sequence's state.</summary>
    /// <returns>The plan, or null if the name is not a sequence.</returns>
    public static QueryPlan? TryPlanState(PlanContext plan, ObjectName name)
    {
        string[] parts = name.Schema is null ? [name.Name] : [name.Schema, name.Name];
        if (plan.FindTable(name) is not null
            || plan.Evaluation.Server?.Objects.FindRelation(parts, plan.Evaluation) is not { Sequence: not null } entry)
            return null;
        plan.Objects.Add(new UsedObject(entry.Oid, entry.Schema.Name, entry.Name, name.Position));
        SlotValue last = new(SqlTypes.Int8, TypeModifier.None, plan.Layout.Allocate());
        SlotValue isCalled = new(SqlTypes.Boolean, TypeModifier.None, plan.Layout.Allocate());
        SequenceNode node = new(SequenceNode.State, [new ConstantValue(SqlTypes.RegClass, SqlValue.From((long)entry.Oid))], last.Slot)
        {
            IsCalledSlot = isCalled.Slot,
        };
        return new QueryPlan(node,
            [new("last_value", last), new("log_cnt", new ConstantValue(SqlTypes.Int8, SqlValue.From(0L))), new("is_called", isCalled)],
            IsCorrelated: false);
    }

    /// <summary>Returns the key, if a column of a table that the statement changes gets its numbers from a pool.</summary>
    public static PooledKey? FindPooled(PlanContext plan, Column column) => column.SequenceId is null ? null : plan.Targets
        .Select(id => plan.Catalog.FindTable(id) is { } table ? PooledKey.Of(plan.Catalog, table) : null)
        .FirstOrDefault(key => key?.Column == column);

    public static SlotValue BindDefault(PlanContext plan, Column column, Scope scope)
    {
        SlotValue value = new(SqlTypes.Int8, TypeModifier.None, plan.Layout.Allocate());
        NextValueNode node = new(plan.Catalog.GetSequence(column.SequenceId!.Value), column.Identity == IdentityKind.None, value.Slot)
        {
            Pooled = FindPooled(plan, column),
        };
        QueryPlan query = new(node, [new OutputColumn("nextval", value)], IsCorrelated: true);
        plan.NeedsLocks = true;
        plan.Sequences.NoteDraw(node.Oid);
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, value.Slot) { Arguments = [] });
        return value;
    }
}
