using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Throws if a value violates a constraint of its domain.</summary>
internal delegate void ValueCheck(SqlValue value, EvaluationRun run);

/// <summary>Binds domain constraints, including those of domains that are array elements or fields of a composite type.</summary>
internal sealed class DomainBinder(BindContext plan)
{
    /// <summary>Wraps a value in the constraint checks of <paramref name="type"/>. The value must already have the base type.</summary>
    public BoundExpression Constrain(BoundExpression value, SqlType type)
    {
        // Elements and fields that have their own domain already are not checked again when their array or row enters a domain.
        bool hasCheckedParts = type.IsDomain && value.DeclaredType.IsCheckedAs(type.Underlying) && value is not ConstantValue
            && !plan.RefusesSteps
            && (type.Underlying.Parent is not null || (value is RowValue or SlotValue && !plan.Types.HasUncheckedRows)
                || (value is ParameterValue && plan.Parameters is { Variables: not null, AreUnchecked: false }));
        ValueCheck? check = hasCheckedParts ? BindCheck(type, type, checksParts: false) : GetCheck(type);
        return check is not null || type.Parent is not null ? new DomainValue(type, value, check) : value;
    }

    /// <summary>Returns the type of a choice among values of one base type. It is a domain only if all of them have that domain.</summary>
    public static SqlType CommonTypeOf(SqlType common, BoundExpression[] values) =>
        values[0].DeclaredType is { Parent: not null } domain && values.All(value => value.DeclaredType.IsCheckedAs(domain))
            ? domain.WithCollation(common.Collation, common.IsCollationExplicit) : common;

    /// <summary>Returns the type of an array of values. Arrays are stacked, unless they have a domain.</summary>
    public static SqlType ArrayOf(SqlType value) => value.IsArray ? value : value.Array;

    /// <summary>Returns the type of ARRAY[…] or ARRAY(…).</summary>
    public SqlType ConstructedFrom(SqlType value, ArrayExpression array) =>
        value is { IsDomain: true, Base.IsArray: true } && array.StacksDomains ? value.Base : Note(ArrayOf(value));

    /// <summary>Builds ARRAY[…]. Stacked values are cast to their base type, so that a dump says what is meant.</summary>
    public ArrayValue Construct(ArrayConstructor array, BoundExpression[] values)
    {
        SqlType type = ConstructedFrom(CommonTypeOf(values[0].Type, values), array);
        return new ArrayValue(type, Array.ConvertAll(values, each => each.DeclaredType.IsDomain && each.Type == type
            ? plan.Types.Convert(each, type, TypeModifier.None, CastContext.Explicit, array.Position)! : each));
    }

    /// <summary>Records the use of an array whose elements are arrays.</summary>
    public SqlType Note(SqlType type)
    {
        plan.Names?.NestsArrays |= type.Base.ElementDomain is not null;
        return type;
    }

    /// <summary>Wraps a set-returning function, so that each result column is checked against the domain constraints of its type.</summary>
    public SetFunctionBody Constrain(SetFunctionBody body, SqlType[] columns)
    {
        ValueCheck?[] checks = Array.ConvertAll(columns, GetCheck);
        return Array.TrueForAll(checks, static check => check is null) ? body : Check;

        IEnumerable<SqlValue[]> Check(SqlValue[] arguments, EvaluationContext context)
        {
            EvaluationRun run = EvaluationRun.Of(context);
            foreach (SqlValue[] row in body(arguments, context))
            {
                for (int i = 0; i < checks.Length; i++)
                    checks[i]?.Invoke(row[i], run);
                yield return row;
            }
        }
    }

    /// <summary>Returns the check for values of a type, or null if the type has no constraints.</summary>
    public ValueCheck? GetCheck(SqlType type)
    {
        if (!type.IsUserDefined)
            return null;
        type = type.ElementDomain?.Array ?? type;
        if (plan.DomainChecks.TryGetValue(type.Oid, out ValueCheck? check))
            return check;

        // A check may cast to its own domain, directly or through others. That cast calls the check which is being bound here, and
        // ends with 54001 if it never stops.
        plan.DomainChecks[type.Oid] = (value, run) => check?.Invoke(value, run);
        bool isBound = false;
        try
        {
            (check, isBound) = (BindCheck(type, type, checksParts: true), true);
            return plan.DomainChecks[type.Oid] = check;
        }
        finally
        {
            // After an error the caller may try another binding, and must not find the placeholder, which accepts every value.
            if (!isBound)
                plan.DomainChecks.Clear();
        }
    }

    /// <summary>
    /// Binds the constraints of a type. Errors name the <paramref name="outermost"/> domain, even for an inherited constraint.
    /// </summary>
    private ValueCheck? BindCheck(SqlType type, SqlType outermost, bool checksParts)
    {
        StackGuard.Check();
        if (type.Definition is not { Kind: UserTypeKind.Domain } domain)
            return checksParts ? BindParts(type) : null;
        ValueCheck? inherited = BindCheck(type.Parent!, outermost, checksParts);
        (string Name, BoundExpression Condition)[] conditions =
            [.. domain.Checks.OrderBy(static check => check.Name, StringComparer.Ordinal)
            .Select(check => (check.Name, BindCondition(plan.CreateInner(), check.Condition, type.Plain.Parent!.Plain)))];
        return (value, run) =>
        {
            if (value.IsNull && domain.IsNotNull)
                throw Violation(outermost, constraint: null);
            inherited?.Invoke(value, run);
            foreach ((string name, BoundExpression condition) in conditions)
            {
                if (condition.Evaluate([value], run) is { IsNull: false, Boolean: false })
                    throw Violation(outermost, name);
            }
        };
    }

    private ValueCheck? BindParts(SqlType type)
    {
        ValueCheck?[] checks = type.Element is { } element
            ? [GetCheck(element)] : [.. (type.Fields ?? []).Select(field => GetCheck(field.Type))];
        if (Array.TrueForAll(checks, static check => check is null))
            return null;
        return (value, run) =>
        {
            SqlValue[] parts = value.IsNull ? [] : type.IsArray ? value.Array.Elements : value.Record.Values;
            for (int i = 0; i < parts.Length; i++)
                checks[type.IsArray ? 0 : i]?.Invoke(parts[i], run);
        };
    }

    /// <summary>
    /// Binds a domain's CHECK condition, which reads VALUE from slot 0. <paramref name="plan"/> must not have allocated any slots.
    /// </summary>
    public static BoundExpression BindCondition(BindContext plan, string condition, SqlType type)
    {
        Scope scope = new(outer: null);
        scope.Tables.Add(new ScopeTable("", [new ScopeColumn(plan.Layout, "value", type, TypeModifier.None)]));
        plan.RefusesSteps = true;
        BoundExpression bound = plan.Expressions.BindCondition(StoredSpelling.Read(condition), scope, "CHECK");
        return scope.Subqueries.Count == 0
            ? bound : throw SqlException.NotSupported("A function that runs statements, in the check of a domain,");
    }

    private static SqlException Violation(SqlType domain, string? constraint)
    {
        (string state, string message) = constraint is null
            ? (SqlState.NotNullViolation, $"domain {domain} does not allow null values")
            : (SqlState.CheckViolation, $"value for domain {domain} violates check constraint \"{constraint}\"");
        return new SqlException(state, message) { SchemaName = domain.Schema, DataTypeName = domain.Name, ConstraintName = constraint };
    }
}
