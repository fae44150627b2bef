using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>What an expression needs besides its row: the parameters, the session's context and the cancellation token.</summary>
internal class EvaluationRun
{
    private Memo? _memos;

    /// <summary>An execution state for evaluating constant expressions.</summary>
    public static EvaluationRun ForConstants { get; } = new() { Parameters = [], Context = EvaluationContext.Default };

    /// <summary>An execution state for constant folding. A long-running call gives up, and is evaluated at run time instead.</summary>
    public static EvaluationRun ForPlanning { get; } =
        new() { Parameters = [], Context = EvaluationContext.Default, GivesUpLongCalls = true };

    /// <summary>The parameter values, converted to the types that the plan expects.</summary>
    public required SqlValue[] Parameters { get; init; }

    /// <summary>
    /// The evaluation context. It always carries this run's cancellation token, because a cursor outlives the statement that supplied its
    /// context.
    /// </summary>
    public required EvaluationContext Context
    {
        get => field.GetCancellation() == Cancellation ? field : field = field.WithCancellation(Cancellation);
        init;
    }

    /// <summary>The context that is passed to function bodies.</summary>
    public EvaluationContext CallContext =>
        field ??= GivesUpLongCalls ? Context.WithCancellation(new CancellationToken(canceled: true)) : Context;

    /// <summary>Whether a long-running function is aborted with an <see cref="OperationCanceledException"/>.</summary>
    public bool GivesUpLongCalls { get; init; }

    public CancellationToken Cancellation { get; init; }

    /// <summary>Creates a run for expressions that have no parameters.</summary>
    public static EvaluationRun Of(EvaluationContext context) =>
        new() { Parameters = [], Context = context, Cancellation = context.GetCancellation() };

    /// <summary>Returns the place where an expression keeps what it has derived from this run's parameters.</summary>
    /// <remarks>The threads of a pushed-down scan may race here, which at worst computes a value twice.</remarks>
    public Memo MemoOf(object owner)
    {
        // A run without parameters may be one of the static ones, which must not keep expressions alive.
        if (Parameters.Length == 0)
            return new Memo(owner, next: null);
        Memo? memo = _memos;
        while (memo is not null && memo.Owner != owner)
            memo = memo.Next;
        return memo ?? (_memos = new Memo(owner, _memos));
    }

    /// <summary>Must be called when the run is reused with other parameter values.</summary>
    public void ForgetParameters() => _memos = null;

    internal sealed class Memo(object owner, Memo? next)
    {
        public object Owner => owner;

        public Memo? Next => next;

        public int Uses { get; set; }

        public object? Value { get; set; }
    }
}
