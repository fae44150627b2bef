using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>Reads the lists with these ids.</summary>
internal delegate ValueTask<VectorList[]> ListReader(IReadOnlyList<long> ids);

/// <summary>Finds the lists of a level in the order of their centres' estimated scores, by reading the best lists above it.</summary>
/// <remarks>
/// The error of an estimate grows with the distance from the parent's centre, so the codes cannot tell apart the lists of a dense cluster
/// that is far from it. Such a list waits with the best score that it could have, is read at its turn, and waits again with its exact one.
/// </remarks>
internal sealed class ListWalk(VectorList root, ListReader read, VectorCode.Estimator estimator)
{
    // A list is chosen from this many, and from more as the walk goes on. A near centre may be under any of several parents.
    private const int KnownMin = 384, KnownPerTaken = 12, ChildrenExpected = 128, ParentsAtOnceMax = 32;

    private readonly Level[] _levels = [.. Enumerable.Range(0, root.Level + 1).Select(static _ => new Level())];

    /// <summary>Returns the next lists of a level, or none at its end.</summary>
    public async ValueTask<VectorList[]> NextAsync(int level, int count)
    {
        Level own = _levels[level];
        if (level == root.Level)
            return own.Taken++ == 0 ? [root] : [];
        for (int missing; (missing = KnownMin + (KnownPerTaken * (own.Taken + count)) - own.Taken - own.Waiting.Count) > 0;)
        {
            VectorList[] parents =
                await NextAsync(level + 1, Math.Clamp(missing / ChildrenExpected, 1, ParentsAtOnceMax)).ConfigureAwait(false);
            if (parents.Length == 0)
                break;
            foreach (VectorList parent in parents)
                AddChildren(parent, own);
        }

        long[] ids = new long[Math.Min(count, own.Waiting.Count)];
        for (int i = 0; i < ids.Length; i++)
        {
            while (own.Waiting.Peek().IsVague)
                await ScoreExactlyAsync(own).ConfigureAwait(false);
            ids[i] = own.Waiting.Dequeue().Id;
        }

        own.Taken += ids.Length;
        return await read(ids).ConfigureAwait(false);
    }

    private async ValueTask ScoreExactlyAsync(Level level)
    {
        List<long> ids = [];
        while (ids.Count < ParentsAtOnceMax && level.Waiting.Count > 0 && level.Waiting.Peek().IsVague)
            ids.Add(level.Waiting.Dequeue().Id);
        foreach (VectorList list in await read(ids).ConfigureAwait(false))
            level.Waiting.Enqueue((list.Id, IsVague: false), estimator.ScoreExactly(list.Centre));
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void AddChildren(VectorList parent, Level level)
    {
        estimator.Enter(parent.Centre, parent.Bits);
        foreach (VectorList.Entry entry in parent)
        {
            float score = estimator.Score(entry.Code, deviations: 0);
            bool isVague = estimator.IsVague(entry.Code, score);
            level.Waiting.Enqueue((ListMember.IdOf(entry.Member), isVague), isVague ? estimator.Score(entry.Code, deviations: 3) : score);
        }
    }

    private sealed class Level
    {
        public PriorityQueue<(long Id, bool IsVague), float> Waiting { get; } = new();

        public int Taken { get; set; }
    }
}
