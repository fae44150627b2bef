using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>Collects the branches of a set operation, and casts their columns to common types.</summary>
/// <remarks>
/// As in PostgreSQL, types are resolved from left to right. In <c>select 1 union select 2 union select 2.5</c> the first two branches are
/// combined as integers, and that result is cast to numeric.
/// </remarks>
internal sealed class SetBuilder(PlanContext plan, QueryPlan first)
{
    private List<QueryPlan> _branches = [first];
    private SqlType[] _types = [.. first.Columns.Select(static column => column.Value.Type)];
    private bool _hasSameTypes = true;

    public void Add(SetOperation operation, QueryPlan next)
    {
        QueryPlanner.CheckCounts(operation, _branches[0], next);
        string word = operation.Kind.ToString().ToUpperInvariant();
        SqlType[] types =
            [.. _types.Zip(next.Columns, (left, right) => CommonType.Require(word, [left, right.Value.Type], operation.Right.Position))];
        if (operation is not { Kind: SetOperationKind.Union, IsAll: true })
            Array.ForEach(types, type => CollationDerivation.RequireDeterminate(type, operation.Right.Position));
        types = Array.ConvertAll(types, static type => type.AsColumn);
        if (_branches.Count > 1
            && !types.Zip(_types).All(static pair => pair.First == pair.Second && pair.First.Collation == pair.Second.Collation))
            (_branches, _hasSameTypes) = ([Build(operation)], true);
        if (_branches.Count == 1)
            _branches[0] = Cast(_branches[0], types);
        _branches.Add(Cast(next, types));
        _types = types;
    }

    public QueryPlan Build(SetOperation operation)
    {
        IReadOnlyList<OutputColumn> named = _branches[0].Columns;
        SlotValue[] values = [.. named.Select((column, i) => new SlotValue(
            DomainBinder.CommonTypeOf(_types[i], [.. _branches.Select(branch => branch.Columns[i].Value)]),
            _branches.TrueForAll(branch => branch.Columns[i].Value.Modifier == column.Value.Modifier)
                ? column.Value.Modifier : TypeModifier.None,
            plan.Layout.Allocate()))];
        return new QueryPlan(new SetSource(plan, operation, _branches, values) { HasSameTypes = _hasSameTypes },
            [.. named.Zip(values, static (column, value) => new OutputColumn(column.Name, value))],
            _branches.Exists(static branch => branch.IsCorrelated));
    }

    private QueryPlan Cast(QueryPlan branch, SqlType[] types)
    {
        _hasSameTypes &= branch.Columns.Zip(types)
            .All(static pair => pair.First.Value.Type == pair.Second || pair.First.Value.Type == SqlTypes.Unknown);
        return branch with
        {
            Columns = [.. branch.Columns.Select((column, i) => column with
            {
                Value = CollationBinder.Relabel(plan.Types.CastImplicitly(column.Value, types[i]), types[i].Collation),
            })],
        };
    }
}
