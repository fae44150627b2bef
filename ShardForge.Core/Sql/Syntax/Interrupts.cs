using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Syntax;

/// <summary>Lets synchronous code notice that its statement was cancelled, without passing a token to every method.</summary>
/// <remarks>
/// The parser, the planner and a function call each run on one thread without waiting. The code that starts one of them watches the
/// statement's token for its duration, and every loop or recursion below it that can run long calls <see cref="Check"/> or
/// <see cref="Spend"/>. The scope is a <c>ref struct</c>, so it cannot live across an <c>await</c>.
/// <code>
/// using Interrupts.Scope scope = Interrupts.Watch(cancellationToken);
/// foreach (char c in template)
///     Interrupts.Spend(1);
/// </code></remarks>
internal static class Interrupts
{
    // Work is measured in characters read. A function call may do this much more, a few milliseconds' worth, after its token is cancelled.
    private const long CallGrace = 1 << 20;
    private const int StepWork = 256;

    [ThreadStatic]
    private static CancellationToken s_threadToken;

    [ThreadStatic]
    private static long s_threadGrace;

    /// <summary>Watches a token until the scope is disposed. A token that cannot be cancelled leaves the outer scope in force.</summary>
    public static Scope Watch(CancellationToken cancellationToken) => new(grace: 0, cancellationToken);

    /// <summary>Watches a token during one function call. A short call still returns its result when the token is cancelled, so a caller
    /// that must not run long, such as constant folding, passes a token that is cancelled already.</summary>
    public static Scope WatchCall(CancellationToken cancellationToken) => new(CallGrace, cancellationToken);

    /// <summary>Accounts for one step of a recursion or of a loop over items larger than characters.</summary>
    /// <exception cref="OperationCanceledException">The statement was cancelled.</exception>
    public static void Check() => Spend(StepWork);

    /// <summary>Accounts for work that takes about as long as reading <paramref name="characters"/> characters.</summary>
    /// <exception cref="OperationCanceledException">The statement was cancelled.</exception>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Spend(long characters)
    {
        if (s_threadToken.IsCancellationRequested && (s_threadGrace -= characters) < 0)
            s_threadToken.ThrowIfCancellationRequested();
    }

    internal readonly ref struct Scope : IDisposable
    {
        private readonly CancellationToken _outerToken;
        private readonly long _outerGrace;
        private readonly bool _isEntered;

        public Scope(long grace, CancellationToken token)
        {
            if (!token.CanBeCanceled)
                return;
            (_outerToken, _outerGrace, _isEntered) = (s_threadToken, s_threadGrace, true);
            (s_threadToken, s_threadGrace) = (token, grace);
        }

        public void Dispose()
        {
            if (_isEntered)
                (s_threadToken, s_threadGrace) = (_outerToken, _outerGrace);
        }
    }
}
