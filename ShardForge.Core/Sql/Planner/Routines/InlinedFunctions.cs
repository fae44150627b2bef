using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner.Ctes;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Plans a set-returning SQL function in FROM as a subquery, so that the caller's conditions and limit reach its tables.</summary>
/// <remarks>
/// With <c>active()</c> defined as <c>select * from users where not deleted</c>, <c>select * from active() where id = 5</c> reads one row.
/// That changes nothing else, because a function that is not volatile has the snapshot of its caller, and here its role and settings too.
/// </remarks>
internal sealed class InlinedFunctions(PlanContext plan)
{
    // Functions that each call another twice double the plan with each level. Beyond these limits they are called instead.
    private const int DepthMax = 4, CountMax = 16;

    // Under grouping sets, a constant argument would be taken for any equal constant, and be set to NULL with it.
    private static readonly string[] s_groupingWords = ["rollup", "cube", "grouping"];

    private readonly HashSet<long> _open = [];
    private int _count;

    /// <returns>The body, with the function's result as its only column, or null if the function has to be called.</returns>
    public QueryPlan? TryPlan(BoundRoutine call, Scope scope)
    {
        if (call is not { Instance: { Routine: var routine } instance, Value: RoutineValue { Arguments: var arguments } }
            || !Applies(instance, arguments) || MayRepeat(scope) || _open.Count == DepthMax || ++_count > CountMax
            || FindQuery(instance) is not { } body || !_open.Add(routine.Id))
            return null;
        ParameterTable outer = plan.Parameters;
        plan.Parameters = RoutinePlan.CreateParameters(instance, arguments: arguments);
        try
        {
            QueryPlan query = plan.BindStoredText(() => plan.BindAs(rule: null, () => plan.Queries.Plan(body, outer: null)));
            using BindContext.SealScope ofResult = plan.Under(Seal.None);
            return query with { Columns = [new OutputColumn(routine.Name, RoutinePlan.BindResult(instance, query.Columns, plan.Types))] };
        }
        catch (SqlException error)
        {
            throw error.Inside($"SQL function \"{routine.Name}\" during inlining");
        }
        finally
        {
            plan.Parameters = outer;
            _open.Remove(routine.Id);
        }
    }

    private bool Applies(RoutineInstance instance, IReadOnlyList<BoundExpression> arguments) =>
        instance is { Routine.ReturnsSet: true, Result: not { IsPseudo: true, Fields: null } } && IsPlain(instance.Routine)
        && (plan.Evaluation.PrefersOwnNames != instance.Routine.PrefersBuiltInNames || !MayHideBuiltIns(plan.Catalog))
        && plan is { MayAddSteps: true, ChangesSettings: false, View: not { IsCondition: true } }
        && plan.Evaluation is { Server: not null, SkipsPrivilegeChecks: false, OnlyDescribes: false, Frame: not { Transitions: not null } }
        && arguments.Zip(instance.Inputs).All(static each => each.First.DeclaredType == each.Second && CanRepeat(each.First));

    // An inlined body would resolve such a name as its caller does.
    private static bool MayHideBuiltIns(CatalogImage catalog) => catalog.Defined.OverloadsOf(UuidFunctions.Version7) is not null
        || catalog.Defined.Types.Definitions.Any(static each => CatalogTypes.WasAddedLater(each.Name));

    private static bool IsPlain(Routine routine) => routine is { IsProcedural: false, Extension: null, Library: null, IsStrict: false }
        and { Volatility: not Volatility.Volatile, IsSecurityDefiner: false, SearchPath: null, Settings: [] };

    // The body may compute an argument for each of its rows.
    private static bool CanRepeat(BoundExpression argument) => argument is { Modifier: < 0, Type: { IsPseudo: false, Collation: null } }
        && (argument is CastValue cast && FunctionValue.HasFixedSize(cast.Operand.Type) ? cast.Operand : argument)
            is ConstantValue or ParameterValue;

    // In a correlated subquery or a recursive term, a call runs once and keeps its rows, where the body would run each time.
    private static bool MayRepeat(Scope scope)
    {
        Scope? outer = scope.Outer;
        while (outer is { Tables: [] } && !outer.Ctes.Values.Any(static each => each is WorkingTable))
            outer = outer.Outer;
        return outer is not null;
    }

    private Query? FindQuery(RoutineInstance instance)
    {
        try
        {
            // A row that the body gives as one value would be computed again for each field.
            return !Array.Exists(s_groupingWords, word => instance.Routine.Body.Contains(word, StringComparison.OrdinalIgnoreCase))
                && RoutinePlan.Create(instance, plan.Catalog, plan.Evaluation with { OnlyDescribes = true }) is var body
                && (!instance.Result.IsRow || body.Result is RowValue)
                && body.Statements is [{ Plan: { Tag: "SELECT", Writes: false, CallsVolatileRoutine: false } }]
                ? (Query)RoutinePlan.Parse(instance.Routine)[0] : null;
        }
        catch (SqlException)
        {
            // The call reports an invalid body, if it ever runs.
            return null;
        }
    }
}
