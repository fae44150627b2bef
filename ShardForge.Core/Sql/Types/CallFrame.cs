namespace ShardForge.Sql.Types;

/// <summary>The state of the routine call stack: its depth, and whether all routines on it are allowed to write.</summary>
internal sealed record CallFrame(int Depth, bool MayWrite)
{
    /// <summary>The number of trigger functions on the stack, which <c>pg_trigger_depth()</c> returns.</summary>
    public int TriggerDepth { get; init; }

    /// <summary>The transition tables of the innermost routine if it is a trigger function. Routines that it calls do not see them.</summary>
    public object? Transitions { get; init; }
}
