using ShardForge.Sql.Binder;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// A left-deep join of some of the relations. <paramref name="Before"/> is the same order without its last step, or null if there is only
/// one relation.
/// </summary>
internal sealed record JoinOrder(RelationSet Joined, AccessPath Access, JoinStep Last, JoinOrder? Before)
{
    public IEnumerable<ScopeTable> Tables => (StackGuard.Descend(Before)?.Tables ?? []).Concat(Last.Tables);
}
