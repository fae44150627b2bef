using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Admin;

/// <summary>Checks values against the validated, immutable constraints of their domains, also inside arrays and composites.</summary>
internal sealed class DomainConditions(Table table)
{
    private readonly Dictionary<long, RowExpression?> _bound = [];

    public static bool AreIn(SqlType type) => type.IsUserDefined && type.Contains(static part => part.IsDomain);

    /// <summary>Whether a value violates a constraint. Nulls inside a container are not checked, because they also fill gaps.</summary>
    public bool IsViolatedBy(SqlValue value, SqlType type)
    {
        for (SqlType? level = type; level is { IsDomain: true, Definition: { } domain }; level = level.Parent)
        {
            if ((value.IsNull && domain.IsNotNull)
                || domain.Checks.Any(check => Bind(check, level.Parent!)?.Evaluate([value]) is { IsNull: false, Boolean: false }))
                return true;
        }

        return !value.IsNull && (type.Base.Element is { } element ? Array.Exists(value.Array.Elements, each => Violates(each, element))
            : type.Base.Fields is { } fields && fields.Zip(value.Record.Values).Any(each => Violates(each.Second, each.First.Type)));

        bool Violates(SqlValue part, SqlType ofPart) => !part.IsNull && IsViolatedBy(part, ofPart);
    }

    private RowExpression? Bind(DomainCheck check, SqlType parent)
    {
        if (_bound.TryGetValue(check.Id, out RowExpression? known) || !check.IsValidated)
            return known;
        try
        {
            Table ofValue = table with { Columns = [new Column { Id = 1, Name = "value", Type = parent }] };
            RowExpression bound = RowExpression.Bind(ofValue, check.Condition, isCondition: true);
            return _bound[check.Id] = bound.DependsOnSession || bound.Dependence != SettingDependence.None ? null : bound;
        }
        catch (SqlException)
        {
            // It is not immutable, or the check of the catalog has reported it.
            return _bound[check.Id] = null;
        }
    }
}
