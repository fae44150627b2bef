using System.Diagnostics;
using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>Tells work that never has to wait when it has had its thread for long enough, so that it takes a <see cref="PoolTurn"/>.
/// </summary>
/// <remarks>The steps between two looks at the time double from the beginning of a turn: cheap steps pay for few looks, and dear ones are
/// noticed soon. The first step of a turn is never refused. Threads: of one piece of work.</remarks>
/// <param name="unwatchedSteps">Before the first look: shorter work never reads the time.</param>
internal struct TurnClock(int unwatchedSteps)
{
    private const int StepsBetweenLooksMax = 64;

    private static readonly TimeSpan s_turn = TimeSpan.FromMilliseconds(10), s_sharedTurn = TimeSpan.FromMilliseconds(1);

    private int _stepsLeft = unwatchedSteps, _stepsBetweenLooks = unwatchedSteps;
    private long _begun;
    private bool _isLong;

    /// <summary>Counts steps. After true, a new turn begins with the next call.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool IsOver(int steps = 1) => (_stepsLeft -= steps) <= 0 && Look();

    private bool Look()
    {
        long now = Stopwatch.GetTimestamp();
        if (_begun == 0)
            _begun = now;
        TimeSpan passed = Stopwatch.GetElapsedTime(_begun, now);

        // Each step of another caller's commit waits for a turn of all long work.
        if (passed < s_turn && !(_isLong && passed >= s_sharedTurn && ThreadPool.PendingWorkItemCount > 0))
        {
            _stepsLeft = _stepsBetweenLooks = Math.Clamp(2 * _stepsBetweenLooks, 1, StepsBetweenLooksMax);
            return false;
        }

        (_isLong, _begun, _stepsLeft, _stepsBetweenLooks) = (true, 0, 0, 0);
        return true;
    }
}
