using System.Runtime.CompilerServices;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>A member that may be near. <paramref name="Bound"/> is a score that its true one is very unlikely to be below.</summary>
internal readonly record struct Candidate(byte[] Member, float Bound);

/// <summary>Collects the best members for a point, from as many lists as the data turns out to need.</summary>
/// <remarks>
/// Lists are read from the nearest on, until the later half of them has given hardly any of the best members. In clustered data that is
/// soon, and in data without any structure all lists are read. So recall does not depend on a setting that has to fit the data.
/// </remarks>
/// <param name="point">The point to search for.</param>
/// <param name="isOfProducts">Whether the score is the negative inner product, and not the squared distance.</param>
/// <param name="count">The number of members to keep.</param>
internal sealed class NearestMembers(float[] point, bool isOfProducts, int count)
{
    private const int FirstLists = 6, ListsAtOnceMax = 32;
    private const float Deviations = 2;

    // The share of the members that the later half of the lists may give is this, divided by the breadth: 3 of 80 by default.
    private const double LateShare = 1.5;

    private readonly VectorCode.Estimator _estimator = new(point, isOfProducts);

    // The worst member is on top. Each has the number of the list that it came from.
    private readonly PriorityQueue<(byte[] Member, int List), float> _best = new();
    private readonly List<int> _keptOfList = [];
    private float _worst = float.PositiveInfinity;

    /// <summary>Reads lists, and the more of them the greater the <paramref name="breadth"/> is.</summary>
    public async ValueTask SearchAsync(VectorList root, ListReader read, int breadth)
    {
        ListWalk walk = new(root, read, _estimator);
        while (_best.Count < count || _keptOfList.Count == 0
            || _keptOfList.Skip(_keptOfList.Count / 2).Sum() > LateShare * count / breadth)
        {
            int more = _keptOfList.Count == 0 ? FirstLists : Math.Clamp(_keptOfList.Count / 4, 2, ListsAtOnceMax);
            VectorList[] lists = await walk.NextAsync(level: 0, more).ConfigureAwait(false);
            if (lists.Length == 0)
                return;
            foreach (VectorList list in lists)
                Add(list);
        }
    }

    /// <summary>Offers a member whose score is known.</summary>
    public void Add(byte[] member, float score)
    {
        if (score < _worst)
            Keep(member, list: -1, score);
    }

    /// <summary>Returns the members, from the best on.</summary>
    public Candidate[] Finish()
    {
        Candidate[] all = new Candidate[_best.Count];
        while (_best.TryDequeue(out (byte[] Member, int) each, out float negated))
            all[_best.Count] = new Candidate(each.Member, -negated);
        return all;
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void Add(VectorList list)
    {
        _keptOfList.Add(0);
        _estimator.Enter(list.Centre, list.Bits);
        foreach (VectorList.Entry entry in list)
        {
            if (_estimator.Score(entry.Code, Deviations) is var bound && bound < _worst)
                Keep(entry.Member.ToArray(), _keptOfList.Count - 1, bound);
        }
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private void Keep(byte[] member, int list, float bound)
    {
        if (list >= 0)
            _keptOfList[list]++;
        if (_best.Count < count)
            _best.Enqueue((member, list), -bound);
        else if (_best.DequeueEnqueue((member, list), -bound).List is >= 0 and int loser)
            _keptOfList[loser]--;
        if (_best.Count == count && _best.TryPeek(out _, out float negated))
            _worst = -negated;
    }
}
