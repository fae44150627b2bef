using System.Runtime.CompilerServices;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>A member that may be near. <paramref name="Bound"/> is a score that its true one is very unlikely to be below.</summary>
internal readonly record struct Candidate(byte[] Member, float Bound);

/// <summary>Collects the best members for a point, from as many lists as the data turns out to need. Used once.</summary>
/// <remarks>
/// The lists of a tree are read from the nearest on, until the later half of them has given hardly any of the best members. In clustered
/// data that is soon, and in data without any structure all lists are read. So recall does not depend on a setting that has to fit the
/// data. The loops over members skip tiered compilation, so that a new process searches at full speed.
/// </remarks>
/// <param name="point">The point to search for.</param>
/// <param name="metric">The index's distance. The score is the negative inner product, or else the squared distance.</param>
/// <param name="count">The number of members to keep.</param>
/// <param name="deviations">By how many standard deviations the bounds are below the estimates.</param>
internal sealed class NearestMembers(float[] point, VectorMetric metric, int count, float deviations)
{
    private const int FirstLists = 6, ListsAtOnceMax = 32;

    // The share of the members that the later half of the lists may give is this, divided by the breadth: 3 of 80 by default.
    private const double LateShare = 1.5;

    private readonly VectorCode.Estimator _estimator = new(point, metric == VectorMetric.InnerProduct);

    // A binary heap with the worst member on top. Each has the number of the list that it came from.
    private readonly Kept[] _best = new Kept[count];
    private readonly List<int> _keptOfList = [];
    private int _keptCount;
    private float _worst = float.PositiveInfinity;

    /// <summary>Reads lists, and the more of them the greater the <paramref name="breadth"/> is.</summary>
    public async ValueTask SearchAsync(long[] roots, ListReader read, int breadth)
    {
        double length = Math.Sqrt(VectorMath.Dot(point, point));
        double[] scores = Array.ConvertAll(roots, root => LengthBands.BestScoreOf(metric, root, length));
        long[] inOrder = [.. roots];
        Array.Sort(scores, inOrder);
        for (int i = 0; i < inOrder.Length && (scores[i] < _worst || _keptCount < count); i++)
        {
            ListWalk walk = new((await read([inOrder[i]]).ConfigureAwait(false))[0], read, _estimator);
            int first = _keptOfList.Count;
            for (int done = 0; _keptCount < count || done == 0 || CountKeptFrom(first + (done / 2)) > LateShare * count / breadth;)
            {
                int more = done == 0 ? FirstLists : Math.Clamp(done / 4, 2, ListsAtOnceMax);
                VectorList[] lists = await walk.NextAsync(level: 0, more).ConfigureAwait(false);
                if (lists.Length == 0)
                    break;
                foreach (VectorList list in lists)
                    Add(list);
                done += lists.Length;
            }
        }
    }

    /// <summary>Offers a member whose score is known.</summary>
    public void Add(byte[] member, float score)
    {
        if (score < _worst)
            Keep(new Kept(member, score, List: -1));
    }

    /// <summary>Returns the members, from the best on.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public Candidate[] Finish()
    {
        Candidate[] all = new Candidate[_keptCount];
        while (_keptCount > 0)
        {
            all[--_keptCount] = new Candidate(_best[0].Member, _best[0].Bound);
            ReplaceWorst(_best[_keptCount]);
        }

        return all;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private int CountKeptFrom(int list)
    {
        int sum = 0;
        for (; list < _keptOfList.Count; list++)
            sum += _keptOfList[list];
        return sum;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Add(VectorList list)
    {
        _keptOfList.Add(0);
        _estimator.Enter(list.Centre, list.Bits);
        foreach (VectorList.Entry entry in list)
        {
            if (_estimator.Score(entry.Code, deviations) is var bound && bound < _worst)
                Keep(new Kept(entry.Member.ToArray(), bound, _keptOfList.Count - 1));
        }
    }

    [MethodImpl(MethodImplOptions.NoInlining | MethodImplOptions.AggressiveOptimization)]
    private void Keep(Kept added)
    {
        if (added.List >= 0)
            _keptOfList[added.List]++;
        if (_keptCount < count)
        {
            int at = _keptCount++;
            for (; at > 0 && _best[(at - 1) / 2].Bound < added.Bound; at = (at - 1) / 2)
                _best[at] = _best[(at - 1) / 2];
            _best[at] = added;
        }
        else
        {
            if (_best[0].List >= 0)
                _keptOfList[_best[0].List]--;
            ReplaceWorst(added);
        }

        if (_keptCount == count)
            _worst = _best[0].Bound;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private void ReplaceWorst(Kept added)
    {
        int at = 0;
        for (int child = 1; child < _keptCount; (at, child) = (child, (2 * child) + 1))
        {
            child += child + 1 < _keptCount && _best[child + 1].Bound > _best[child].Bound ? 1 : 0;
            if (_best[child].Bound <= added.Bound)
                break;
            _best[at] = _best[child];
        }

        _best[at] = added;
    }

    private readonly record struct Kept(byte[] Member, float Bound, int List);
}
