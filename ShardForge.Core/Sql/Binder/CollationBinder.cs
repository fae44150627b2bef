using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Resolves the names of collations, and passes collations from the inputs of a call to its body and its result.</summary>
/// <remarks>
/// A collation is part of an expression's type (<see cref="SqlType.WithCollation"/>). Sorting, grouping, hashing and keys use the type's
/// format, so they know nothing of collations, and text without one does no extra work.
/// </remarks>
internal static class CollationBinder
{
    /// <summary>Returns a type with the collation of a COLLATE clause, or as it is if there is no clause.</summary>
    public static SqlType Collate(BindContext plan, SqlType type, ObjectName? name, bool isExplicit = false)
    {
        if (name is null)
            return type;
        if (!type.IsCollatable)
            throw new SqlException(SqlState.DatatypeMismatch, $"collations are not supported by type {type}", name.Position);
        CollationDefinition found = plan.Catalog.Collations.Find(name, plan.SchemasOf(name))
            ?? throw new ObjectFinder(plan).Missing(ObjectKind.Collation, name);
        if (found.Rules.IsUserDefined)
            plan.Objects.Add(new UsedObject(found.Oid, found.Schema, found.Name, name.Position));
        return type.WithCollation(
            found.Rules with { Schema = found.Rules.IsUserDefined ? found.Schema : null, Name = found.Name }, isExplicit);
    }

    /// <summary>Gives a value another collation.</summary>
    public static BoundExpression Relabel(BoundExpression value, Collation? collation, bool isExplicit = false) =>
        value.DeclaredType.WithCollation(collation, isExplicit) is var type && ReferenceEquals(type, value.DeclaredType) ? value
        : TypeBinder.FoldAlways(new CastValue(
            value, new SqlCast(value.Type, type, CastContext.Implicit, Body: null) { IsCollation = true }, value.Modifier,
                isExplicit: false));

    /// <summary>Applies the collation of the arguments to a call. The operands of a comparison are replaced in the array.</summary>
    public static ResolvedFunction Apply(ResolvedFunction resolved, BoundExpression[] arguments, int position)
    {
        // A condition that the planner derives, at position 0, may join collations that have the same order.
        if (Array.TrueForAll(arguments, static each => each.Type.Collation is null)
            || (position == 0 && Array.TrueForAll(arguments, static each => each.Type.Collation is null or { IsBinary: true })))
            return resolved;
        CollationDerivation derived = CollationDerivation.Of(arguments.Select(static each => each.Type), position);
        Collation collation = derived.Collation!;

        // The planner takes both sides of a comparison for keys of an index or a hash table, so their types must show its order.
        for (int i = 0; resolved.Result == SqlTypes.Boolean && i < arguments.Length; i++)
        {
            if (!Collation.HaveSameOrder(arguments[i].Type.Collation, collation))
                arguments[i] = Relabel(arguments[i], collation);
        }

        SqlType[] types = [.. resolved.Arguments.Select(type => type.WithCollation(collation))];
        FunctionBody? body = CollatedFunctions.TryBind(resolved.Function, types, collation);
        return collation.IsBinary && body is null && !resolved.Result.IsCollatable ? resolved
            : new ResolvedFunction(resolved.Function, types, derived.ApplyTo(resolved.Result)) { CollatedBody = body };
    }
}
