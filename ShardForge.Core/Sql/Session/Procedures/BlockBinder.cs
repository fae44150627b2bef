using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Session.FastPath;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>An embedded expression that is bound, or a statement that is planned.</summary>
/// <remarks>
/// <paramref name="Slots"/> are the variables that it reads. It is valid while the variables in <paramref name="Shapes"/> have those types.
/// </remarks>
internal sealed record BlockBinding(CatalogImage Catalog, CatalogDependencies Lookups, int[] Slots, (int Slot, SqlType Type)[] Shapes)
{
    public bool IsReusable { get; init; } = true;

    /// <summary>The type of the result rows, or null if the statement returns none.</summary>
    public SqlType? Shape { get; init; }

    /// <summary>A simple expression, over a row of <see cref="Width"/> slots that starts with the variables.</summary>
    public BoundExpression? Value { get; init; }

    /// <summary>The type of <see cref="Value"/> in a <see cref="Datum"/>.</summary>
    public SqlType Type { get; init; } = SqlTypes.Unknown;

    public int Width { get; init; }

    /// <summary>The calls of routines that come before <see cref="Value"/>.</summary>
    public Subquery[] Calls { get; init; } = [];

    /// <summary>Whether evaluating <see cref="Value"/> neither waits nor changes anything.</summary>
    public bool IsPlain { get; init; }

    /// <summary>Whether <see cref="Value"/> may be evaluated while inserts are batched. Unlike a plain one, it may be volatile.</summary>
    public bool IgnoresInserts { get; init; }

    /// <summary>Whether <see cref="Value"/> calls a routine that reads the caller's snapshot, or looks up an object by name.</summary>
    public bool NeedsSnapshot { get; init; }

    /// <summary>The variable <c>s</c> if the value has the form <c>s || a || b</c> and reads it only there, and otherwise -1.</summary>
    public int ExtendedSlot { get; init; } = -1;

    public StatementPlan? Plan { get; init; }

    public Statement? Statement { get; init; }

    /// <summary>The <c>single_row_write</c> fast path of the plan, or null if it has none.</summary>
    public RowChange? Change { get; init; }

    public string? CursorName { get; init; }

    /// <summary>See <see cref="PlanContext.CursorTable"/>.</summary>
    public Table? CursorTable { get; init; }

    public bool LocksRows { get; init; }

    /// <summary>The variables that receive the output parameters of a CALL.</summary>
    public BlockTarget[] Outputs { get; init; } = [];
}

/// <summary>Binds one embedded expression or statement, and resolves the names of variables in it.</summary>
internal sealed class BlockBinder(EmbeddedSql sql, BlockRunner runner) : IVariableScope
{
    private readonly HashSet<int> _slots = [];
    private readonly CatalogDependencies _lookups = new();
    private readonly SqlType[] _types = [.. runner.Variables.Types];

    public VariableConflict Conflict { get; } = runner.Context.Plans.Conflict;

    public (int Number, int Parts)? Find(IReadOnlyList<string> name, bool isRequired)
    {
        if (sql.Find(name, slot => _types[slot].IsRow) is not (int slot, int parts))
            return null;
        _slots.Add(slot);
        if (parts < name.Count && (_types[slot].Base.Fields is null || RowShapes.IndexOf(_types[slot], name[parts]) < 0))
            return isRequired ? throw BlockErrors.MissingField(name[parts - 1], _types[slot], name[parts]) : null;
        return (slot + 1, parts);
    }

    public VariableNames CreateNames(bool areInRow) => new() { Block = this, AreInRow = areInRow };

    private ParameterTable CreateParameters(bool areInRow) =>
        new(_types, CreateNames(areInRow)) { AreUnchecked = runner.Context.HasUncheckedVariables };

    public BlockBinding BindValue()
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(runner.Context.Cancellation);
        using CatalogDependencies.Scope recording = CatalogDependencies.Record(_lookups);
        if (sql.Parsed is not { Statement: Query { With: null, Limit: null, Offset: null, OrderBy: [], Locks: [] } query }
            || query.Body is not SelectBody { Items: [var item], From: [], Where: null, Having: null, GroupBy: [], IsDistinct: false }
            || item.Value is AllColumns or AllFields)
            return Complete();
        PlanContext plan = new(runner.Context.Catalog, runner.Context.Evaluation, CreateParameters(areInRow: true));
        Scope scope = new(outer: null);
        BoundExpression value;
        try
        {
            value = OrderedCalls.Bind(plan, scope, item, () => plan.Expressions.Bind(item.Value, scope));
        }
        catch (SqlException)
        {
            // The text may be valid in a query, as an aggregate is. If it is not, planning that query reports the error.
            return Complete();
        }

        // A stable routine must not see what a volatile one in the same expression writes, which takes a plan's frozen view.
        RoutineCallNode[] calls = [.. scope.Subqueries.Where(static step => step.Arguments is not null)
            .Select(static step => ((IRunnableQuery)step.Query).Node).OfType<RoutineCallNode>()];
        if (calls.Length < scope.Subqueries.Count || calls.DistinctBy(static call => call.IsVolatile).Skip(1).Any())
            return Complete();
        bool needsSnapshot = calls is [{ IsVolatile: false }, ..] || LooksUpNames(value);
        bool isSilent = !RevealingRoutines.AreCalledBy(plan);
        return Complete() with
        {
            Value = value,
            Type = Datum.TypeFor(value.DeclaredType),
            Shape = RowShapes.Create(
                [new TypeField(ColumnNames.Of(item), value.Type == SqlTypes.Unknown ? SqlTypes.Text : value.DeclaredType)]),
            Width = plan.Layout.Count,
            Calls = [.. scope.Subqueries],
            IsPlain = plan.Layout.Count == _types.Length && !needsSnapshot && isSilent && !VolatilityCheck.IsVolatile(value),
            IgnoresInserts = calls.Length == 0 && !needsSnapshot && isSilent && !VolatilityCheck.MayChangeSettings(value),
            NeedsSnapshot = needsSnapshot,
            ExtendedSlot = FindExtended(value),
            IsReusable = !plan.Types.HasReadClock,
        };
    }

    private static bool LooksUpNames(BoundExpression value) =>
        value.Operands.Any(operand => (value.Type.Format is ObjectNameFormat && operand.Type.IsString) || LooksUpNames(operand));

    private static int FindExtended(BoundExpression value)
    {
        BoundExpression first = value;
        while (first is FunctionValue { Function: { Name: "||", Schema: null }, Operands: [var left, _] } && first.Type == SqlTypes.Text)
            first = left;
        return first != value && first is SlotValue { Slot: int slot } && SlotFinder.All([value]).Count(each => each == slot) == 1
            ? slot : -1;
    }

    public BlockBinding BindPlan(string? cursor)
    {
        Statement statement = sql.CurrentOf is not (_, Range place) ? sql.Parsed.Statement
            : EmbeddedSql.Parse(sql.Text[..place.Start] + Identifiers.Quote(cursor!) + sql.Text[place.End..]).Statement;
        if (sql.RowsWanted > 0 && statement is Query { Locks: [_, ..] } locking)
            statement = locking.Take(sql.RowsWanted == 1 ? 1 : 2);
        using CatalogDependencies.Scope recording = CatalogDependencies.Record(_lookups);
        PlanContext planning = CreatePlan(statement, CreateParameters(areInRow: false), sql.IsOfCursor, runner.Context);
        StatementPlan plan = StatementPlan.CreateToRun(statement, planning);
        BlockTarget[] outputs = statement is Query { IsCall: true, Body: SelectBody { From: [FunctionTable { Functions: [var call] }] } }
            ? FindOutputs((FunctionCall)call.Call, planning.CalledRoutines.FindLast(static routine => routine.IsProcedure)!) : [];
        return WithPlan(Complete(), plan, planning) with
        {
            Statement = statement,
            CursorName = cursor,
            Outputs = outputs,
            Change = (plan.FastPaths & FastPaths.SingleRowWrite) == FastPaths.None ? null : new RowChange(plan, [], settings: ""),
        };
    }

    /// <summary>Plans the text of an EXECUTE, which sees no variables.</summary>
    public static BlockBinding BindDynamic(Statement statement, SqlType[] types, bool isOfCursor, BlockContext context)
    {
        PlanContext planning = CreatePlan(
            statement, new ParameterTable(types, names: null) { AreUnchecked = context.HasUncheckedVariables }, isOfCursor, context);
        StatementPlan plan = StatementPlan.CreateToRun(statement, planning);
        return plan.ParameterTypes.Length > types.Length
            ? throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${plan.ParameterTypes.Length}")
            : WithPlan(new BlockBinding(context.Catalog, new CatalogDependencies(), [], []) { Statement = statement }, plan, planning);
    }

    private static PlanContext CreatePlan(Statement statement, ParameterTable parameters, bool isOfCursor, BlockContext context) =>
        new(context.Catalog, context.Evaluation, parameters)
        { CursorQuery = isOfCursor && statement is Query { IsCall: false } query ? query : null };

    private static BlockBinding WithPlan(BlockBinding binding, StatementPlan plan, PlanContext planning) => binding with
    {
        Plan = plan,
        IsReusable = plan.IsReusable,
        CursorTable = planning.CursorTable,
        LocksRows = planning.LocksRows,
        Shape = plan is { IsChange: true, Rows.Columns: [] } ? null
            : RowShapes.Create([.. plan.Rows.Columns.Select(static column => new TypeField(column.Name, column.Value.DeclaredType))]),
    };

    private BlockTarget[] FindOutputs(FunctionCall call, Routine procedure) =>
        [.. procedure.Parameters.Index().Where(static each => each.Item.IsOutput).Select(each => ToTarget(
            (call.Arguments.FirstOrDefault(argument => argument.Name == each.Item.Name)
                ?? call.Arguments.Where(static argument => argument.Name is null).ElementAtOrDefault(each.Index))?.Value)
            ?? throw new SqlException(SqlState.SyntaxError,
                $"procedure parameter {(each.Item.Name.Length > 0 ? $"\"{each.Item.Name}\"" : $"{each.Index + 1}")} "
                + "is an output parameter but corresponding argument is not writable"))];

    private BlockTarget? ToTarget(Expression? argument)
    {
        IReadOnlyList<string>? name = argument is ParameterReference parameter ? [$"${parameter.Number}"]
            : (argument as ColumnReference)?.Parts;
        return name is null || Find(name, isRequired: true) is not (int number, int parts) ? null
            : runner.Program.Variables[number - 1] is { IsConstant: true } constant ? throw BlockErrors.Constant(constant)
            : new BlockTarget(number - 1, [.. name.Skip(parts).Select(static field => new TargetPart(field))]);
    }

    private BlockBinding Complete() => new(runner.Context.Catalog, _lookups, [.. _slots],
        [.. _slots.Where(slot => runner.Variables.IsOpen(slot) || (_types[slot].Element ?? _types[slot]).IsRow)
            .Select(slot => (slot, _types[slot]))]);
}
