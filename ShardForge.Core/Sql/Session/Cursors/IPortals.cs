using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Cursors;

/// <summary>The portals that a client has bound with the extended query protocol. They share their names with the cursors.</summary>
internal interface IPortals
{
    /// <summary>The number of portals that have been bound so far, for <see cref="EndSince"/>.</summary>
    long Mark { get; }

    bool Contains(string name);

    /// <summary>Ends the portals that were bound after a mark. They are freed later, since a rollback cannot await that.</summary>
    void EndSince(long mark);

    /// <returns>The number of rows that were skipped.</returns>
    ValueTask<long> MoveAsync(Fetch fetch, CancellationToken cancellationToken);

    /// <summary>Closes the named portal, or all that are not running if <paramref name="name"/> is null.</summary>
    ValueTask CloseAsync(string? name);
}
