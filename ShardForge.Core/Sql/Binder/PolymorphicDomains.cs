using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Lets a polymorphic type stand for the domain that its arguments share. Overloads are chosen by base types.</summary>
internal static class PolymorphicDomains
{
    /// <summary>Returns the domain, or the array of it, that all typed arguments of a polymorphic type's family have, or null.</summary>
    public static SqlType? Find(SqlType polymorphic, IReadOnlyList<SqlType> declared, BoundExpression[] arguments)
    {
        if (!HasDomain(arguments) || !PolymorphicTypes.Is(polymorphic)
            || declared.Any(each => PolymorphicTypes.AreRelated(polymorphic, each) && PolymorphicTypes.NeedsBaseType(each)))
            return null;
        SqlType?[] given = [.. declared.Zip(arguments)
            .Where(each => PolymorphicTypes.AreRelated(polymorphic, each.First) && each.Second.Type != SqlTypes.Unknown)
            .Select(static each => PolymorphicTypes.IsArray(each.First) ? each.Second.DeclaredType.Underlying.Element
                : each.Second.DeclaredType)
            .Distinct()];
        return given is not [{ Parent: not null } domain] ? null
            : PolymorphicTypes.IsArray(polymorphic) ? DomainBinder.ArrayOf(domain) : domain;
    }

    /// <summary>Gives that domain to the untyped arguments of a built-in call such as <c>lag(v, 1, '0')</c>, and to its result.</summary>
    public static (ResolvedFunction Function, BoundExpression[] Arguments) Apply(
        BindContext plan, ResolvedFunction resolved, BoundExpression[] arguments) =>
        HasDomain(arguments) ? ApplyToDomains(plan, resolved, arguments) : (resolved, arguments);

    private static bool HasDomain(BoundExpression[] values) => Array.Exists(values, static each => each.DeclaredType.Parent is not null);

    private static (ResolvedFunction, BoundExpression[]) ApplyToDomains(
        BindContext plan, ResolvedFunction resolved, BoundExpression[] given)
    {
        (IReadOnlyList<SqlType> declared, SqlType result) = (resolved.Function.Arguments, resolved.Function.Result);
        BoundExpression[] arguments = [.. given.Select((each, i) =>
            each.Type == SqlTypes.Unknown && i < declared.Count && Find(declared[i], declared, given) is { } domain
                ? ConvertUntyped(plan, each, domain, needsDomain: PolymorphicTypes.Is(result) || plan.Written is not null) : each)];
        return Find(result, declared, arguments) is { } type
            && (type.Base == resolved.Result || (type.Base.ElementDomain is not null && type.Base.Element == resolved.Result.Element))
            ? (resolved with { Result = type }, arguments) : (resolved, arguments);
    }

    /// <remarks>
    /// A value that is too long for the domain is refused, unless a stored definition has it. One that violates a constraint keeps the
    /// base type, and so does the call's result. PostgreSQL refuses that too, but programs and views of released versions may have
    /// <c>array_remove(a, null)</c> for an array of a NOT NULL domain.
    /// </remarks>
    private static BoundExpression ConvertUntyped(BindContext plan, BoundExpression untyped, SqlType domain, bool needsDomain)
    {
        if (untyped is not ConstantValue)
            return plan.Types.CastImplicitly(untyped, domain is { ParentModifier: >= 0, IsCollatable: false } ? domain : domain.Base);
        BoundExpression value = plan.Types.CastImplicitly(untyped, domain.Base);
        BoundExpression rounded = plan.Types.Assign(value, domain.Base, domain.ParentModifier, 0);
        if (!Succeeds(rounded))
            return plan is { View: null, IsInStoredText: false } && untyped is ConstantValue { IsStored: false } ? rounded : value;
        return needsDomain && plan.Types.Domains.Constrain(rounded, domain) is var converted && Succeeds(converted) ? converted : rounded;

        bool Succeeds(BoundExpression conversion)
        {
            try
            {
                conversion.Evaluate([], EvaluationRun.Of(plan.Evaluation));
                return true;
            }
            catch (SqlException error) when (error.SqlState is ['2', '2' or '3', ..] or ['P', ..])
            {
                return false;
            }
        }
    }
}
