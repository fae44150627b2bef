using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Language;

/// <summary>Turns a recursion that is about to exhaust the stack into an error. A stack overflow would end the host's process.</summary>
internal static class StackGuard
{
    /// <exception cref="SqlException">54001.</exception>
    public static void Check()
    {
        if (!RuntimeHelpers.TryEnsureSufficientExecutionStack())
            throw TooDeep();
    }

    public static SqlException TooDeep() => new(SqlState.StatementTooComplex, "stack depth limit exceeded");
}
