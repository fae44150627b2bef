namespace ShardForge.Common;

/// <summary>The priority of a request at the <see cref="AdmissionGate"/>.</summary>
internal enum AdmissionKind
{
    /// <summary>It begins a transaction, or is one. Only such a request is refused before its own deadline.</summary>
    New,

    /// <summary>It continues a transaction that holds no lock, and goes before new ones.</summary>
    UnderWay,

    /// <summary>It continues a transaction for whose locks others may wait. It takes a place, but never waits for one.</summary>
    HoldsLocks,

    /// <summary>It is the node's own work, or a step of a request that has been admitted. It takes no place.</summary>
    Internal,
}
