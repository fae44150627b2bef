namespace ShardForge.Sql.Types;

/// <summary>One call on the stack of routines: its depth, and whether all routines up to it are allowed to write.</summary>
/// <remarks>The members of type <see cref="object"/> belong to later stages.</remarks>
internal sealed record CallFrame(int Depth, bool MayWrite)
{
    public CallFrame? Outer { get; init; }

    /// <summary>The plan of the calling statement, whose tables DDL must leave alone.</summary>
    public object? Caller { get; init; }

    /// <summary>The state of the PL/pgSQL interpreter, or null for a routine in SQL.</summary>
    public object? Routine { get; set; }

    /// <summary>The plans of the queries that the routine's FOR loops are reading, whose tables DDL must leave alone too.</summary>
    public List<object>? Loops { get; set; }

    /// <summary>Whether the call is computed in the middle of an expression, and so must not yield its thread.</summary>
    public bool IsSynchronous { get; init; }

    /// <summary>The number of trigger functions on the stack, which <c>pg_trigger_depth()</c> returns.</summary>
    public int TriggerDepth { get; init; }

    /// <summary>The event of the innermost event trigger on the stack, or null.</summary>
    public object? Event { get; init; }

    /// <summary>The transition tables of the innermost routine if it is a trigger function. Its callees do not see them.</summary>
    public object? Transitions { get; init; }
}
