using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder;

/// <summary>Builds the comparisons of an IN list.</summary>
/// <remarks>
/// A list is an OR of equalities. A long list of parameters, as an ORM sends to load many rows by their ids, becomes
/// <c>a = any (array[$1, $2, …])</c>, so that the operator is resolved once and the planner sees one condition.
/// </remarks>
internal static class InLists
{
    private const int ParametersMin = 64;

    public static BoundExpression Compare(
        ExpressionBinder binder, TypeBinder types, BoundExpression operand, BoundExpression[] values, int position)
    {
        SqlType type = values[0].Type;
        if (values.Length >= ParametersMin && type != SqlTypes.Unknown
            && Array.TrueForAll(values, value => value is ParameterValue or CastValue { Operand: ParameterValue } && value.Type == type)
            && binder.Equal(operand, values[0], position) is FunctionValue { Function: { Name: "=", Schema: null } } first
            && first.Operands is [var key, { Type: { IsRow: false, IsArray: false, IsPseudo: false } element }])
        {
            BoundExpression[] elements = element == type ? values
                : Array.ConvertAll(values, value => types.CastImplicitly(value, element, position));
            return new ArrayComparisonValue(key, new ArrayValue(element.Array, elements), first.Resolved, isAll: false);
        }

        return new LogicValue(isAnd: false, Array.ConvertAll(values, value => binder.Equal(operand, value, position)));
    }
}
