using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>
/// The planned body of a routine. <paramref name="Result"/> computes the return value from a row of the last statement, and is null for
/// <c>void</c>. A statement such as DDL or NOTIFY has only its text.
/// </summary>
internal sealed record RoutinePlan(IReadOnlyList<(string Text, StatementPlan? Plan)> Statements, BoundExpression? Result)
{
    private const int PlansMax = 16_384;

    private static readonly ConditionalWeakTable<CatalogImage, ConcurrentDictionary<string, RoutinePlan>> s_plans = [];

    /// <summary>Returns the context for the body, with the routine's SECURITY DEFINER user and search path applied.</summary>
    public static EvaluationContext Enter(Routine routine, EvaluationContext context)
    {
        if (context.PrefersOwnNames == routine.PrefersBuiltInNames)
            context = context with { PrefersOwnNames = !routine.PrefersBuiltInNames };
        if (routine.IsSecurityDefiner && context.Server?.Catalog.Security is { } security)
            context = context.AsOwner(security.GetOwner(routine.Oid));
        if (routine.SearchPath is { } path)
            return context.WithPath(path);

        // An index entry is computed without a session and its search path. The function then also finds the others of its schema.
        return context.Server is not null || context.SearchPath.Contains(routine.Schema, StringComparer.Ordinal) ? context
            : context with { SearchPath = [.. context.SearchPath, routine.Schema] };
    }

    /// <summary>Returns the cache key, which is equal for calls that can share a plan.</summary>
    public static string KeyOf(RoutineInstance instance, EvaluationContext context) => string.Join('\0',
        [instance.Routine.Id, context.Server?.User.Oid, context.TimeZone.Name, context.DateOrder, context.IntervalStyle,
            context.ExtraFloatDigits, context.EscapesBytes, context.DateStyle, context.TextSearchConfiguration,
            context.DisabledFastPaths, context.TemporarySchema, context.Server?.Session.Settings.View.RefusesRowSecurity,
            context.Server?.Session.Settings.View.IsReplica, context.IsReferentialAction,
            .. instance.Inputs.Append(instance.Result).Select(ShapeOf),
            Collation.Store(instance.Inputs.FirstOrDefault(static type => type.Collation is not null)?.Collation).Reference,
            .. context.SearchPath]);

    private static string ShapeOf(SqlType type) => StackGuard.Descend(type.Element ?? type) is { IsUserDefined: false, Fields: { } fields }
        ? $"{type.Oid}({string.Join(',', fields.Select(static field => $"{field.Name} {ShapeOf(field.Type)} {field.Modifier}"))})"
        : $"{type.Oid}";

    public static RoutinePlan Get(RoutineInstance instance, CatalogImage catalog, EvaluationContext context)
    {
        ConcurrentDictionary<string, RoutinePlan> plans = s_plans.GetOrCreateValue(catalog);
        string key = KeyOf(instance, context);
        if (plans.TryGetValue(key, out RoutinePlan? plan))
            return plan;
        plan = Create(instance, catalog, context);
        if (plans.Count >= PlansMax)
            plans.Clear();
        return plan.Statements.All(static statement => statement.Plan?.IsReusable != false) ? plans[key] = plan : plan;
    }

    public static ParameterTable CreateParameters(
        RoutineInstance instance, bool areInRow = false, IReadOnlyList<BoundExpression>? arguments = null)
    {
        VariableNames names = new()
        {
            Qualifier = instance.Routine.Name,
            AreInRow = areInRow,
            Seal = instance.Routine.BodyKind == RoutineBodyKind.Text ? null : Seal.Read(instance.Routine.Body),
        };
        foreach ((int index, RoutineParameter parameter) in instance.Routine.Parameters.Where(static each => each.IsInput).Index())
            names[parameter.Name] = index + 1;
        return new ParameterTable(instance.Inputs, names) { Arguments = arguments };
    }

    public static Statement[] Parse(Routine routine) => [.. SqlParser.Parse(routine.Body).Select(static parsed => parsed.Statement)];

    /// <exception cref="SqlException">42P13: the last statement's result does not match the declared return type.</exception>
    public static RoutinePlan Create(RoutineInstance instance, CatalogImage catalog, EvaluationContext context)
    {
        IReadOnlyList<ParsedStatement> body = SqlParser.Parse(instance.Routine.Body);
        (string Text, StatementPlan? Plan)[] statements = [.. body.Select(parsed => (parsed.Text,
            parsed.Statement is Query or Insert or Update or Delete or Merge
                ? StatementPlan.Create(parsed.Statement, catalog, context, CreateParameters(instance)) : null))];

        // The result of a void function is NULL, unless PostgreSQL would inline its body, a single void call.
        if (instance.Result == SqlTypes.Void)
        {
            bool passesOn = instance.Routine is { IsProcedure: false, ReturnsSet: false, IsSecurityDefiner: false, SearchPath: null }
                && instance.Routine.Settings.Count == 0 && statements is [{ Plan.Rows.Columns: [var only] }]
                && only.Value.Type == SqlTypes.Void
                && body[0].Statement is Query { With: null, Body: SelectBody { From: [], Where: null } };
            return new RoutinePlan(statements, passesOn ? new SlotValue(SqlTypes.Void, TypeModifier.None, 0) : null);
        }

        if (statements is not [.., { Plan.Rows.Columns: { Count: > 0 } columns }])
            throw Mismatch(instance.Result, "Function's final statement must be SELECT or INSERT/UPDATE/DELETE RETURNING.");

        // Only the first row is returned, so the others must not be locked, and their functions not be called.
        if (!instance.Routine.ReturnsSet && statements[^1].Plan is { Writes: true } or { CallsVolatileRoutine: true } or { MayWait: true }
            && body[^1].Statement is Query { IsCall: false, Body: not SelectBody { From: [] } } last
            && (last with { Locks = [] }).OnlyReads())
            statements[^1].Plan = StatementPlan.Create(last.Take(1), catalog, context, CreateParameters(instance));
        TypeBinder types = new PlanContext(catalog, context, new ParameterTable([], names: null)).Types;
        return new RoutinePlan(statements, BindResult(instance, [.. columns.Select(static (column, i) =>
            column with { Value = new SlotValue(column.Value.DeclaredType, column.Value.Modifier, i) })], types));
    }

    public static BoundExpression BindResult(RoutineInstance instance, IReadOnlyList<OutputColumn> columns, TypeBinder types)
    {
        SqlType result = instance.Result;
        BoundExpression[] values = [.. columns.Select(static column => column.Value)];
        if (!result.Base.IsRow
            || (values is [{ Type.IsRow: true }] && !instance.Routine.IsProcedure && result.Base.Fields is not [{ Type.IsRow: true }]))
        {
            if (values.Length != 1)
                throw Mismatch(result, "Final statement must return exactly one column.");
            return result == SqlTypes.Record ? types.ToShape(values[0], result)
                : Convert(values[0], new TypeField("", result)) ?? throw Mismatch(result, $"Actual return type is {values[0].Type}.");
        }

        if (result.Base.Fields is not { } fields)
            return RowValue.Named(values, [.. columns.Select(static column => column.Name)]);
        if (fields.Count != values.Length)
            throw Mismatch(result, $"Final statement returns too {(values.Length < fields.Count ? "few" : "many")} columns.");
        RowValue row = new([.. fields.Select((field, i) => Convert(values[i], field)
            ?? throw Mismatch(result, $"Final statement returns {values[i].Type} instead of {field.Type} at column {i + 1}."))],
                result.Base);
        return types.Assign(row, result, TypeModifier.None, 0);

        BoundExpression? Convert(BoundExpression value, TypeField field) =>
            types.Convert(value, field.Type, field.Modifier, CastContext.Assignment, 0);
    }

    private static SqlException Mismatch(SqlType result, string detail) =>
        new(SqlState.InvalidFunctionDefinition, $"return type mismatch in function declared to return {result}") { Detail = detail };
}
