using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Language;

/// <summary>Turns a recursion that is about to exhaust the stack into an error. A stack overflow would end the host's process.</summary>
internal static class StackGuard
{
    /// <summary>Every recursion calls this once for each level. It also looks for a cancellation, since a recursion can branch.</summary>
    /// <exception cref="SqlException">54001.</exception>
    /// <exception cref="OperationCanceledException">The statement was cancelled: see <see cref="Interrupts"/>.</exception>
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
