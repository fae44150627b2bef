using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>The inner or build side of a join, with its join keys.</summary>
/// <remarks><paramref name="Tables"/> determines which slots of the rows belong to this side.</remarks>
internal sealed record JoinSide(PlanNode Node, BoundExpression[] Keys, IReadOnlyList<ScopeTable> Tables)
{
    private bool? _isSteady;

    public bool IsStable => _isSteady ??= PureExpressions.AreStable(Keys);

    /// <summary>The slots that this side fills. They are known only after the whole statement is planned.</summary>
    public int[] Slots => field ??=
        [.. Tables.SelectMany(static table => table.Columns).Select(static column => column.FilledSlot).Where(static slot => slot >= 0)];
}

/// <summary>An operator that matches rows with those of a <see cref="JoinSide"/> by their keys.</summary>
internal interface IKeyedJoin
{
    /// <summary>The keys of a row that looks for its matches.</summary>
    BoundExpression[] Keys { get; }

    JoinSide Side { get; }

    /// <summary>The other conditions, which are evaluated on the joined row.</summary>
    IReadOnlyList<BoundExpression> Conditions { get; }
}
