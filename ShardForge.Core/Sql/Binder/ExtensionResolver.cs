using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Resolves operators and aggregates among the built-in ones and those of the installed extensions.</summary>
/// <remarks>
/// A statement sees an extension if its schema is in the search path. A stored definition sees all, so that it means the same in every
/// session: <c>email in ('a', 'b')</c> has no place for a schema. The same holds for a condition that the planner derives, at position 0.
/// </remarks>
internal static class ExtensionResolver
{
    public static ResolvedFunction ResolveOperator(BindContext plan, OperatorName name, SqlType? left, SqlType right)
    {
        SqlFunction[] added = plan.Catalog.Defined.Extensions.Count == 0 ? []
            : [.. plan.Catalog.Extensions.GetOperators(name.Symbol, SchemasOf(plan, name.Schema, name.Position))];
        Dictionary<SqlFunction, Routine>? defined = plan.Operators.Find(name.Symbol, SchemasOf(plan, name.Schema, name.Position));
        added = defined is null ? added : [.. added, .. defined.Keys];
        bool hasBuiltIn = name.Schema is null or SystemRelation.PgCatalog;
        if (added.Length == 0 && hasBuiltIn && plan.Operators.ImplicitCasts is null)
            return OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, name.Symbol, left, right, name.Position);
        if (!hasBuiltIn && plan.Catalog.Objects.FindSchema(plan.Evaluation.ResolveSchema(name.Schema!)) is null)
            throw new SqlException(SqlState.UndefinedSchema, $"schema \"{name.Schema}\" does not exist", name.Position);
        ResolvedFunction resolved = Note(plan, name.Position, hasBuiltIn
            ? OverloadResolver.ResolveOperator([.. FunctionCatalog.BuiltIn.GetOperators(name.Symbol), .. added], name.Symbol, left, right,
                name.Position)
            : OverloadResolver.ResolveOperator(added, $"{name.Schema}.{name.Symbol}", left, right, name.Position));
        return defined?.GetValueOrDefault(resolved.Function) is { } chosen ? plan.Operators.Bind(chosen, resolved, name) : resolved;
    }

    public static bool HasAggregate(BindContext plan, ObjectName name) => GetAggregates(plan, name).Any();

    /// <summary>Resolves an aggregate or a window function.</summary>
    public static ResolvedFunction ResolveAggregate(BindContext plan, FunctionCall call, SqlType[] arguments) =>
        Note(plan, call.Name.Position, OverloadResolver.ResolveFunction(GetAggregates(plan, call.Name).Concat(
            call.Name.Schema is null or SystemRelation.PgCatalog ? FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name) : []),
            call.Name.Name, arguments, call.Position));

    private static IEnumerable<SqlFunction> GetAggregates(BindContext plan, ObjectName name) =>
        plan.Catalog.Extensions.GetAggregates(name.Name, SchemasOf(plan, name.Schema, name.Position));

    private static IReadOnlyList<string>? SchemasOf(BindContext plan, string? schema, int position) =>
        schema is not null ? [plan.Evaluation.ResolveSchema(schema)]
        : position == 0 || plan.View is not null || plan.Expressions.IsInStoredExpression ? null : plan.Evaluation.SearchPath;

    private static ResolvedFunction Note(BindContext plan, int position, ResolvedFunction resolved)
    {
        if (resolved.Function.Extension is { } name && plan.Catalog.Extensions.Find(name) is { } owner)
            plan.Objects.Add(new UsedObject(owner.Oid, owner.Schema, resolved.Function.Name, position) { IsOfExtension = true });
        return resolved;
    }
}
