namespace ShardForge.Common;

/// <summary>The real time with timers that can be held back, as those of a paused test node.</summary>
internal interface IHoldsTimers
{
    /// <summary>Returns a clock that holds back the timers of another one in the same way.</summary>
    TimeProvider Over(TimeProvider timers);
}
