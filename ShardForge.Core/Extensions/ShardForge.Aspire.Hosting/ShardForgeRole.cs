namespace Aspire.Hosting;

/// <summary>The kind of node that each replica of a project hosts.</summary>
public enum ShardForgeRole
{
    /// <summary>A client node, which has the whole API and holds no data.</summary>
    Client = 0,

    /// <summary>A storage node, with a port and a directory of its own. Three of them survive the loss of one.</summary>
    Storage = 1,
}
