namespace ShardForge.Sql.Types;

/// <summary>The state of the routine call stack: its depth, and whether all routines on it are allowed to write.</summary>
internal sealed record CallFrame(int Depth, bool MayWrite);
