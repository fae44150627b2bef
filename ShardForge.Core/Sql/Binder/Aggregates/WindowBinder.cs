using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>The window function calls of one query, and the named windows of its WINDOW clause.</summary>
internal sealed class WindowList(IReadOnlyList<NamedWindow> names)
{
    public List<WindowCall> Calls { get; } = [];

    /// <summary>The volatile partition keys and sort keys. Windows that have the same key share its value.</summary>
    public PinnedKeys Pinned { get; } = new();

    /// <summary>Resolves a window reference, merging in the clauses of the named windows that it is based on.</summary>
    public WindowDefinition Resolve(WindowReference reference)
    {
        WindowDefinition definition = reference.Definition ?? Find(reference.Name!, reference.Position);
        while (definition.BaseName is { } baseName)
        {
            WindowDefinition start = Find(baseName, definition.Position);
            if (definition.PartitionBy.Count > 0)
            {
                throw new SqlException(SqlState.WindowingError, $"cannot override PARTITION BY clause of window \"{baseName}\"",
                    definition.Position);
            }

            if (definition.OrderBy.Count > 0 && start.OrderBy.Count > 0)
            {
                throw new SqlException(SqlState.WindowingError, $"cannot override ORDER BY clause of window \"{baseName}\"",
                    definition.Position);
            }

            definition = definition with
            {
                BaseName = start.BaseName,
                PartitionBy = start.PartitionBy,
                OrderBy = definition.OrderBy.Count > 0 ? definition.OrderBy : start.OrderBy,
            };
        }

        return definition;
    }

    private WindowDefinition Find(string name, int position) => names.FirstOrDefault(window => window.Name == name)?.Definition
        ?? throw new SqlException(SqlState.UndefinedObject, $"window \"{name}\" does not exist", position);

    /// <summary>The arguments, partition keys and sort keys. In a grouped query, each must have a single value for each group.</summary>
    public IEnumerable<BoundExpression> Values => Pinned.Values.Concat(
        Calls.SelectMany(static call => call.Arguments.Concat(call.PartitionBy).Concat(call.OrderBy.Select(static key => key.Value))));
}

/// <summary>Binds a call with OVER. Like an aggregate, the call gets a slot for its result.</summary>
internal static class WindowBinder
{
    public static SlotValue Bind(BindContext plan, CallBinder calls, FunctionCall call, Scope scope)
    {
        if (scope.Windows is not { } list)
            throw new SqlException(SqlState.WindowingError, "window functions are not allowed here", call.Position);
        if (call.IsDistinct)
            throw SqlException.NotSupported("DISTINCT for a window function", call.Position);
        if (call.OrderBy.Count + call.WithinGroup.Count > 0)
            throw SqlException.NotSupported("ORDER BY in the arguments of a window function", call.Position);
        WindowDefinition window = list.Resolve(call.Over!);
        SetReturningCallList? sets = scope.SetFunctions;
        (scope.Windows, scope.SetFunctions) = (null, null);
        try
        {
            int firstStep = scope.Subqueries.Count;
            BoundExpression[] given = [.. call.Arguments.Select(argument => plan.Expressions.Bind(argument.Value, scope))];
            (ResolvedFunction function, BoundExpression[] arguments) = calls.BindArguments(call, given);
            if (function.Function.Kind is not (FunctionKind.Aggregate or FunctionKind.Window))
            {
                throw new SqlException(SqlState.WrongObjectType,
                    $"OVER specified, but {call.Name.Name} is not a window function nor an aggregate function", call.Position);
            }

            BoundExpression? filter = calls.BindFilter(call, scope, firstStep);
            SortKey[] order = [.. window.OrderBy.Select(item => SortKeyBinder.Bind(plan, item, BindKey(item.Value)))];
            WindowCall bound = new()
            {
                Function = function.Function,
                Create = function.Function.BindAggregate?.Invoke(function.Arguments),
                Arguments = arguments,
                Filter = filter,
                PartitionBy = [.. window.PartitionBy.Select(BindKey)],
                OrderBy = order,
                Frame = BindFrame(plan, window.Frame, order, scope),
                Slot = plan.Layout.Allocate(),
            };
            if (call.Name.Name is "min" or "max" && arguments is [var compared])
                RowMarks.RefuseOrder(plan, compared, bound.PartitionBy, call.Position);
            WindowCall? same = list.Calls.Find(bound.IsSame);
            if (same is null)
                list.Calls.Add(bound);
            return new SlotValue(function.Result, TypeModifier.None, (same ?? bound).Slot);
        }
        finally
        {
            (scope.Windows, scope.SetFunctions) = (list, sets);
        }

        BoundExpression BindKey(Expression key) => list.Pinned.Add(plan.Expressions.BindOnce(key, scope, list.Pinned.Find), plan.Layout);
    }

    private static Frame BindFrame(BindContext plan, WindowFrame? frame, SortKey[] order, Scope scope)
    {
        if (frame is null)
        {
            return new Frame(FrameUnit.Range, FrameBoundKind.UnboundedPreceding, null, order.Length > 0
                ? FrameBoundKind.CurrentRow : FrameBoundKind.UnboundedFollowing, null);
        }

        if (frame.Unit == FrameUnit.Groups && order.Length == 0)
            throw new SqlException(SqlState.WindowingError, "GROUPS mode requires an ORDER BY clause", frame.Position);
        bool hasOffset = (frame.Start.Offset ?? frame.End.Offset) is not null;
        RangeOffset? range = frame.Unit == FrameUnit.Range && hasOffset ? FindRange(order, frame.Position) : null;
        SqlType type = range?.OffsetType ?? SqlTypes.Int8;
        return new Frame(
            frame.Unit, frame.Start.Kind, BindOffset(frame.Start), frame.End.Kind, BindOffset(frame.End), frame.Exclusion, range);

        BoundExpression? BindOffset(FrameBound bound)
        {
            if (bound.Offset is null)
                return null;
            (int columnUses, AggregateList? aggregates) = (scope.ColumnUses, scope.Aggregates);
            scope.Aggregates = null;
            BoundExpression offset = plan.Expressions.Bind(bound.Offset, scope);
            scope.Aggregates = aggregates;
            if (scope.ColumnUses > columnUses)
            {
                throw new SqlException(SqlState.InvalidColumnReference,
                    $"argument of {frame.Unit.ToString().ToUpperInvariant()} must not contain variables", bound.Position);
            }

            CastContext cast = range is null ? CastContext.Assignment : CastContext.Implicit;
            return plan.Types.Convert(offset, type, TypeModifier.None, cast, bound.Position) ?? throw (range is null
                ? new SqlException(SqlState.DatatypeMismatch,
                    $"argument of {frame.Unit.ToString().ToUpperInvariant()} must be type bigint, not type {offset.Type}", bound.Position)
                : new SqlException(SqlState.FeatureNotSupported, "RANGE with offset PRECEDING/FOLLOWING is not supported for column type "
                    + $"{order[0].Value.Type} and offset type {offset.Type}", bound.Position));
        }
    }

    private static RangeOffset FindRange(SortKey[] order, int position)
    {
        if (order.Length != 1)
        {
            throw new SqlException(SqlState.WindowingError,
                "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column", position);
        }

        return RangeOffset.Find(order[0].Value.Type) ?? throw new SqlException(SqlState.FeatureNotSupported,
            $"RANGE with offset PRECEDING/FOLLOWING is not supported for column type {order[0].Value.Type}", position);
    }
}
