namespace ShardForge.Network;

/// <summary>Why a connection ended.</summary>
internal sealed record CloseCause(RefusalCode Code, string Text, CloseKind Kind)
{
    /// <summary>Whether a goodbye frame tells the peer the reason.</summary>
    public bool SaysGoodbye => Kind is CloseKind.Refused or CloseKind.Stopped or CloseKind.Removed;
}

internal enum CloseKind
{
    /// <summary>The connection broke or went silent.</summary>
    Lost,

    /// <summary>The peer sent a goodbye frame.</summary>
    ByPeer,

    /// <summary>The peer violated the protocol.</summary>
    Refused,

    /// <summary>The peer's address was removed or changed, or the connection has served its purpose.</summary>
    Removed,

    /// <summary>This node's network is being disposed.</summary>
    Stopped,

    /// <summary>This node's network was killed.</summary>
    Killed,
}
