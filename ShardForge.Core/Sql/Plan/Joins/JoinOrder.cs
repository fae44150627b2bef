using ShardForge.Sql.Language;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Some relations, joined one after the other. <paramref name="Before"/>: without the last step; null: that is the
/// only one.</summary>
internal sealed record JoinOrder(RelationSet Joined, Access Access, JoinStep Last, JoinOrder? Before)
{
    public IEnumerable<ScopeTable> Tables => (StackGuard.Descend(Before)?.Tables ?? []).Concat(Last.Tables);
}
