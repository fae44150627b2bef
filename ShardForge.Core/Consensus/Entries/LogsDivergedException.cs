namespace ShardForge.Consensus.Entries;

/// <summary>
/// Stops a replica whose leader lacks an entry that the replica knows to be committed. Raft rules that out unless a majority has counted
/// a directory that forgot what it had acknowledged, such as a volume snapshot (R38).
/// </summary>
/// <remarks>It is no corruption, because rebuilding the replica would erase what may be the last copy of acknowledged writes.</remarks>
internal sealed class LogsDivergedException() : ShardForgeException(
    "Its log has diverged from the leader's, which lacks writes that were committed here. A majority has run with an older copy of a "
    + "data directory, such as a volume snapshot. Nothing was erased.");
