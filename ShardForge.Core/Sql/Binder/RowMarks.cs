using System.Globalization;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Refuses the uses of <c>xmin</c> that take it for a transaction id. It is a random mark, and only equals other marks.</summary>
/// <remarks>A stored view is refused only for the values that it meets, so that one of a released version can be read and dumped.</remarks>
internal static class RowMarks
{
    private const string Comparing = "Comparing xmin with a transaction id";

    /// <summary>Returns the table whose <c>xmin</c> a value is, perhaps through casts, arithmetic and subqueries, or null.</summary>
    public static Table? FindTable(BoundExpression value) => value switch
    {
        SlotValue slot => slot.MarkedTable,
        CastValue or DomainValue or CoalesceValue or FunctionValue { Function.Name: "+" or "-" or "||" } => FindTable(value.Operands[0]),
        FunctionValue { Function.Name: "%" or "&", Operands: [_, var divisor] }
            when divisor is not ConstantValue { Value.IsNull: false } small
                || small.Type != SqlTypes.Int8 || small.Value.Integer >= int.MaxValue =>
            FindTable(value.Operands[0]),
        GreatestLeastValue or CaseValue => value.Operands.Where(each => each.Type == value.Type)
            .Select(FindTable).FirstOrDefault(static table => table is not null),
        _ => null,
    };

    /// <summary>Refuses to order by <c>xmin</c> as a number. Its text has no meaningful order in PostgreSQL either.</summary>
    /// <remarks>Nothing is left to order if <paramref name="equal"/>, the groups or the earlier sort keys, has a unique key.</remarks>
    public static void RefuseOrder(BindContext plan, BoundExpression value, IEnumerable<BoundExpression> equal, int position)
    {
        if (!value.Type.IsString && value.Type != SqlTypes.Xid && FindTable(value) is { } table && plan is { View: null, Written: null }
            && !table.Indexes.Any(index => index.IsKey && index.Columns.All(key => equal.Any(each =>
                FindColumn(plan, each) is ({ } owner, { IsNotNull: true } column)
                && owner.Id == table.Id && column.Id == key.ColumnId && AliasesOf(each) == AliasesOf(value)))))
            throw SqlException.NotSupported("The order of xmin values", position);
    }

    /// <summary>Does so for <c>min</c> and <c>max</c>. A column that WHERE sets to one value counts like one of the groups.</summary>
    public static void RefuseExtremes(BindContext plan, AggregateList aggregates, GroupList? groups, List<BoundExpression> conditions)
    {
        foreach (AggregateCall call in aggregates.Calls.Where(static call => call is { Function.Name: "min" or "max", Arguments: [_] }))
        {
            RefuseOrder(plan, call.Arguments[0], conditions
                .Where(static each => each is FunctionValue { Function.Name: "=" } && SlotFinder.All([each]).Take(2).Count() == 1)
                .SelectMany(static each => each.Operands).Concat(groups is { Sets: null } ? groups.Values : []), position: 0);
        }
    }

    public static void CheckCall(BindContext plan, FunctionCall call, BoundExpression[] arguments)
    {
        if (call.Name.Name is "txid_status" or "pg_xact_status" or "txid_visible_in_snapshot" or "pg_visible_in_snapshot"
            && plan.Written is null && Array.Exists(arguments, IsReadBy))
            throw SqlException.NotSupported("Using xmin as a transaction id", call.Position);
    }

    /// <summary>Returns <paramref name="other"/>. If it is compared with <c>xmin</c>, it fails when it holds a transaction id.</summary>
    /// <remarks><paramref name="wanted"/> is the type that the operator takes on that side.</remarks>
    public static BoundExpression Guard(BindContext plan, BoundExpression mark, OperatorName name, BoundExpression other, SqlType wanted)
    {
        if (name.Symbol is not ("=" or "<>" or "<" or "<=" or ">" or ">=") || plan.Written is not null)
            return other;
        if (plan is { TransactionIdSlots: { } ids, View: null } && IsReadBy(mark) && SlotFinder.Any(other, ids.Contains))
            throw SqlException.NotSupported(Comparing, name.Position);
        if (FindTable(mark) is null)
            return other;
        other = other.Type == SqlTypes.Unknown ? plan.Types.CastImplicitly(other, wanted, name.Position) : other;

        // The ids below 3 are special in PostgreSQL, and applications test for them.
        if (name.Symbol is not ("=" or "<>") && !(other is ConstantValue { Value: var bound }
            && (other.Type == SqlTypes.Int4 || other.Type == SqlTypes.Int8) && (bound.IsNull || bound.Integer <= 3)))
            RefuseOrder(plan, mark, equal: [], name.Position);

        // The concurrency check of an ORM keeps its fast path.
        if (FindTable(other) is not null || IsIndexedCopy(plan, other)
            || (mark.Type == SqlTypes.Xid && other is ParameterValue or ConstantValue && plan.Parameters.Variables is null))
            return other;
        BoundExpression[] watched = FindDividend(other) is { } whole && !VolatilityCheck.IsVolatile(whole) ? [other, whole] : [other];
        SqlFunction check = new()
        {
            Name = "row_mark",
            Arguments = Array.ConvertAll(watched, static each => each.Type),
            Result = other.Type,
            Volatility = Volatility.Stable,
            Bind = static types => (values, context) =>
                IsId(values[^1], types[^1], context) ? throw SqlException.NotSupported(Comparing) : values[0],
        };
        return new FunctionValue(new ResolvedFunction(check, check.Arguments, check.Result), watched);
    }

    /// <summary>Names the reference that a column comes from, which tells the sides of a self-join apart.</summary>
    private static string AliasesOf(BoundExpression value) => value is not SlotValue slot
        ? string.Join(',', value.Operands.Where(static each => FindTable(each) is not null).Select(AliasesOf).Distinct())
        : $"{slot.ColumnName?.Split('.')[0]}.{(slot.Definition is { } inner ? AliasesOf(StackGuard.Descend(inner.Value)) : "")}";

    private static bool IsReadBy(BoundExpression value) => value is SlotValue { MarkedTable: not null } || value.Operands.Any(IsReadBy);

    private static BoundExpression? FindDividend(BoundExpression value) => value is CastValue ? FindDividend(value.Operands[0])
        : value is FunctionValue { Function: { Name: "%" or "&" or "mod", Schema: null } } ? value.Operands[0] : null;

    // A history table may have the mark in its key. A check of each value would turn its lookups into scans.
    private static bool IsIndexedCopy(BindContext plan, BoundExpression value) => FindColumn(plan, value) is ({ } table, { } column)
        && column.Type != SqlTypes.Xid8 && column.Default?.Contains("_current", StringComparison.Ordinal) != true
        && table.Indexes.Any(index => index.Columns.Any(key => key.ColumnId == column.Id));

    private static (Table?, Column?) FindColumn(BindContext plan, BoundExpression value)
    {
        while (value is SlotValue { Definition: { } inner })
            value = inner.Value;
        return value is SlotValue { Origin: { Number: > 0 } origin } && plan.Catalog.FindTable(Oids.IdOf(origin.Relation)) is { } table
            ? (table, table.Columns.Where((_, i) => table.NumberOfColumn(i) == origin.Number).FirstOrDefault()) : default;
    }

    /// <summary>Returns whether a value is a whole transaction id, or the low 32 bits of the one that the session got last.</summary>
    /// <remarks>An id starts with a timestamp, so it is above 2^60. The largest numbers are left to applications as markers.</remarks>
    private static bool IsId(SqlValue value, SqlType type, EvaluationContext context) => !value.IsNull && (type.Element is { } element
        ? Array.Exists(value.Array.Elements, each => IsId(each, StackGuard.Descend(element), context))
        : ulong.TryParse(type.Format.Format(value, context), CultureInfo.InvariantCulture, out ulong number)
            && (number >> 60 is > 0 and < 7 || number == (context.Server?.Session.LastTransactionId & uint.MaxValue)));
}
