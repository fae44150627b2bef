using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Resolves operators and aggregates among the built-in ones and those of the installed extensions.</summary>
/// <remarks>
/// A statement sees an extension if its schema is in the search path. A stored definition sees all that its <see cref="Seal"/> allows, so
/// that it means the same in every session: <c>email in ('a', 'b')</c> has no place for a schema. A condition that the planner derives, at
/// position 0, sees all too, and never uses a user-defined operator.
/// </remarks>
internal static class ExtensionResolver
{
    public const string ReplacementHint = "Write OPERATOR() with the schema of the one that is meant, or drop the user-defined operator.";

    public static ResolvedFunction ResolveOperator(
        BindContext plan, OperatorName name, SqlType? left, SqlType right, BoundExpression[]? operands = null)
    {
        IReadOnlyList<string>? schemas = SchemasOf(plan, name.Schema, name.Position);

        // A definition that is being stored must get the types that it will have later.
        SqlFunction[] ofExtensions = plan.Catalog.Defined.Extensions.Count == 0 ? []
            : [.. plan.Catalog.Extensions.GetOperators(name.Symbol, plan.OnlyBinds && name.Schema is null ? null : schemas)];
        if (name.Position > 0 && plan.Seal is { IsNone: false } seal)
        {
            if (ofExtensions.Length > 0 || plan.Catalog.Defined.OverloadsOf(name.Symbol) is not null)
                plan.Names?.ContestedOperators.Add(name.Position);
            ofExtensions = Array.FindAll(ofExtensions, each => seal.Sees(plan.Catalog.Extensions.Find(each.Extension!)!.Oid));
        }

        Dictionary<SqlFunction, Routine>? defined = name.Position == 0 ? null : plan.Operators.Find(name.Symbol, schemas);
        SqlFunction[] added = defined is null ? ofExtensions : [.. ofExtensions, .. defined.Keys];
        bool hasBuiltIn = name.Schema is null or SystemRelation.PgCatalog;
        if (added.Length == 0 && hasBuiltIn && plan.Operators.ImplicitCasts is null)
            return OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, name.Symbol, left, right, name.Position);
        if (!hasBuiltIn && plan.Catalog.Objects.FindSchema(plan.Evaluation.ResolveSchema(name.Schema!)) is null)
            throw new SqlException(SqlState.UndefinedSchema, $"schema \"{name.Schema}\" does not exist", name.Position);
        ResolvedFunction resolved = Note(plan, name.Position, hasBuiltIn
            ? OverloadResolver.ResolveOperator([.. FunctionCatalog.BuiltIn.GetOperators(name.Symbol), .. added], name.Symbol, left, right,
                name.Position)
            : OverloadResolver.ResolveOperator(added, $"{name.Schema}.{name.Symbol}", left, right, name.Position));
        if (defined?.GetValueOrDefault(resolved.Function) is not { } chosen)
            return resolved;

        // Any role with a schema could otherwise define = for varchar, and have it run by the readers of every later view and policy.
        if (schemas is null && !plan.Catalog.Security.GetOwner(chosen.Oid).IsSuperuser && IsBuiltIn(name, ofExtensions, left, right))
        {
            throw new SqlException(SqlState.FeatureNotSupported,
                $"operator {chosen.Schema}.{name.Symbol} would replace a built-in operator in a stored definition", name.Position)
            {
                Hint = ReplacementHint,
            };
        }

        return plan.Operators.Bind(chosen, resolved, name, operands ?? []);
    }

    private static bool IsBuiltIn(OperatorName name, SqlFunction[] ofExtensions, SqlType? left, SqlType right)
    {
        try
        {
            _ = OverloadResolver.ResolveOperator(
                [.. FunctionCatalog.BuiltIn.GetOperators(name.Symbol), .. ofExtensions], name.Symbol, left, right, name.Position);
            return true;
        }
        catch (SqlException error) when (error.SqlState is SqlState.UndefinedFunction or SqlState.AmbiguousFunction)
        {
            return false;
        }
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
        : position == 0 || plan.Seal is not null ? null : plan.Evaluation.SearchPath;

    private static ResolvedFunction Note(BindContext plan, int position, ResolvedFunction resolved)
    {
        if (resolved.Function.Extension is { } name && plan.Catalog.Extensions.Find(name) is { } owner)
            plan.Objects.Add(new UsedObject(owner.Oid, owner.Schema, resolved.Function.Name, position) { IsOfExtension = true });
        return resolved;
    }
}
