using ShardForge.Sql.Planner.Routines;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The frames of the finished calls of one caller, so that a function in a loop or a scan is not set up for each row.</summary>
/// <remarks>
/// All calls from one place in a run have the same role, depth and cancellation token. A frame is reused only if its call has run no
/// statement, so no cursor, savepoint or batch of inserts can refer to it.
/// </remarks>
internal sealed class IdleFrames
{
    private const int FramesMax = 8;

    private readonly List<(RoutineInstance Instance, BlockRunner Runner)> _frames = new(capacity: 2);

    public void Add(RoutineInstance instance, BlockRunner runner)
    {
        if (_frames.Count < FramesMax)
            _frames.Add((instance, runner));
    }

    /// <summary>Returns a frame that is ready for a new call, or null.</summary>
    public BlockRunner? Find(RoutineInstance instance)
    {
        for (int i = 0; i < _frames.Count; i++)
        {
            if (!ReferenceEquals(_frames[i].Instance, instance))
                continue;
            if (_frames[i].Runner.TryReset())
                return _frames[i].Runner;
            _frames.RemoveAt(i);
            break;
        }

        return null;
    }
}
