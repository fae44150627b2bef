using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Syntax;

/// <summary>Turns a recursion that is about to exhaust the stack into an error. A stack overflow would end the host's process.</summary>
internal static class StackGuard
{
    /// <summary>
    /// Checks the remaining stack. Every recursion calls this at each level. It also checks for cancellation, because a branching recursion
    /// can run long.
    /// </summary>
    /// <exception cref="SqlException">54001: the stack is nearly exhausted.</exception>
    /// <exception cref="OperationCanceledException">The statement was cancelled; see <see cref="Interrupts"/>.</exception>
    public static void Check()
    {
        Interrupts.Check();
        if (!RuntimeHelpers.TryEnsureSufficientExecutionStack())
            throw TooDeep();
    }

    /// <summary>Calls <see cref="Check"/> and returns <paramref name="node"/>, for a recursion that is one expression.</summary>
    public static T Descend<T>(T node)
    {
        Check();
        return node;
    }

    public static SqlException TooDeep() => new(SqlState.StatementTooComplex, "stack depth limit exceeded");
}
