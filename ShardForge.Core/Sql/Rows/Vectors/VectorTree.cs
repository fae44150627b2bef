using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Vectors;

/// <summary>Brings the lists of a vector index up to date with some rows, within one transaction. Used once.</summary>
/// <remarks>
/// The tree grows and shrinks like a B-tree, so it needs no training and follows any drift of the data. A point goes into the list with
/// the nearest centre. A full list is divided, and then exchanges members with its neighbours, as in SPFresh (Xu et al., SOSP 2023). A list
/// that is nearly empty gives its members to others. A root above level 0 always has at least two members.
/// </remarks>
/// <param name="store">The index at the transaction's snapshot.</param>
/// <param name="metric">The index's distance.</param>
/// <param name="totals">The totals to go on from, with the version to write. Without one there are no <see cref="LengthBands"/>.</param>
internal sealed class VectorTree(VectorStore store, VectorMetric metric, VectorTotals totals)
{
    private const int Neighbours = 16, TwinsMin = 16;

    // Null stands for a list that was deleted, or for a member that is in no list.
    private readonly Dictionary<long, VectorList?> _lists = [];
    private readonly Dictionary<byte[], long?> _places = new(ByteOrder.Instance);
    private readonly HashSet<long> _changed = [];
    private readonly List<long> _roots = [.. totals.Roots];

    // The root of the tree that the current row enters or leaves.
    private long _rootId;
    private long _nextId = totals.NextId, _rowCount = totals.Rows;

    /// <summary>The approximate memory of the lists that were read or made.</summary>
    public long Bytes { get; private set; }

    /// <summary>Replaces the entries of distinct rows with those of their current vectors, if they still have any.</summary>
    public async ValueTask UpdateAsync(byte[][] members)
    {
        long?[] stored = await store.ReadPlacesAsync(members).ConfigureAwait(false);
        float[]?[] points = await store.ReadPointsAsync(members).ConfigureAwait(false);
        for (int i = 0; i < members.Length; i++)
        {
            if (_places.GetValueOrDefault(members[i], stored[i]) is { } place)
                await RemoveRowAsync(members[i], place).ConfigureAwait(false);
            if (points[i] is not { } point)
                continue;
            _rootId = totals.Version == 0 ? VectorList.RootId : LengthBands.RootOf(metric, point);
            if (!_roots.Contains(_rootId))
                _roots.Add(Create(_rootId, level: 0, point).Id);
            _rowCount++;
            await InsertAsync(new PlacedMember(members[i], point), level: 0).ConfigureAwait(false);
        }
    }

    /// <summary>Writes all changes into the transaction.</summary>
    public void Save()
    {
        foreach (long id in _changed)
            store.WriteList(id, _lists[id]);
        foreach ((byte[] member, long? place) in _places)
            store.WritePlace(member, place);
        store.WriteTotals(new VectorTotals(_nextId, _rowCount, totals.Version, [.. _roots]));
    }

    private async ValueTask RemoveRowAsync(byte[] member, long place)
    {
        (_places[member], _rowCount) = (null, _rowCount - 1);
        if (place < 0)
        {
            store.WriteTwin(-place, member, exists: false);
            return;
        }

        VectorList list = (await ReadAsync([place]).ConfigureAwait(false))[0];
        Remove(list, member);
        if (list.Count >= VectorList.EntriesMin)
            return;
        for (_rootId = list.Id; !LengthBands.IsRoot(_rootId);)
            _rootId = await FindParentAsync(_rootId).ConfigureAwait(false);
        await ShrinkAsync(list).ConfigureAwait(false);
    }

    private async ValueTask InsertAsync(PlacedMember added, int level)
    {
        VectorList list = (await FindNearestAsync(added.Point, level, count: 1).ConfigureAwait(false))[0];
        Add(list, added);
        if (list.IsFull)
            await DivideAsync(list).ConfigureAwait(false);
    }

    private async ValueTask DivideAsync(VectorList full)
    {
        PlacedMember[] members = MergeTwins(await TakeMembersAsync(full).ConfigureAwait(false), full.Id);
        if (members.Length < full.Count * 3 / 4)
        {
            Fill(Create(full.Id, full.Level, full.Centre), members, from: full.Id);
            return;
        }

        int cut = Bisection.Divide(members);
        (PlacedMember[] first, PlacedMember[] second) = (members[..cut], members[cut..]);
        bool isRoot = full.Id == _rootId;
        VectorList[] halves =
        [
            Fill(Create(isRoot ? _nextId++ : full.Id, full.Level, CentreOf(first)), first, from: full.Id),
            Fill(Create(_nextId++, full.Level, CentreOf(second)), second, from: full.Id),
        ];
        if (isRoot)
            Create(_rootId, full.Level + 1, CentreOf(members));
        else
            await DetachAsync(full).ConfigureAwait(false);
        foreach (VectorList half in halves)
            await InsertAsync(new PlacedMember(ListMember.OfList(half.Id), half.Centre), half.Level + 1).ConfigureAwait(false);

        VectorList[] near = await FindNearestAsync(full.Centre, full.Level, Neighbours).ConfigureAwait(false);
        Move(first, halves[0], near);
        Move(second, halves[1], near);
        foreach (VectorList other in near.Except(halves))
        {
            if (FindNearer(other, halves) is [_, ..] leaving)
                Move(await LocateAsync(leaving).ConfigureAwait(false), other, halves);
        }
    }

    private float[] CentreOf(PlacedMember[] members) =>
        Bisection.CentreOf(members, areAlikeInLength: metric == VectorMetric.InnerProduct && _rootId != VectorList.RootId);

    /// <summary>Moves each member to the nearest of some lists. No list becomes full or nearly empty by that.</summary>
    private void Move(PlacedMember[] members, VectorList from, VectorList[] targets)
    {
        foreach (PlacedMember each in members)
        {
            (VectorList best, float least) = (from, VectorMath.SquaredDistance(each.Point, from.Centre));
            foreach (VectorList target in targets)
            {
                if (!target.IsFull && VectorMath.SquaredDistance(each.Point, target.Centre) is var distance && distance < least)
                    (best, least) = (target, distance);
            }

            if (best == from || from.Count <= VectorList.EntriesMin)
                continue;
            Remove(from, each.Member);
            Add(best, each);
        }
    }

    /// <summary>Returns the members of a list that seem nearer to the centre of another list than to their own.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static List<byte[]> FindNearer(VectorList list, VectorList[] others)
    {
        VectorCode.Estimator[] estimators =
            Array.ConvertAll(others, static other => new VectorCode.Estimator(other.Centre, isOfProducts: false));
        Array.ForEach(estimators, each => each.Enter(list.Centre, list.Bits));
        List<byte[]> members = [];
        foreach (VectorList.Entry entry in list)
        {
            float least = float.PositiveInfinity;
            foreach (VectorCode.Estimator estimator in estimators)
                least = Math.Min(least, estimator.Score(entry.Code, deviations: -1));
            if (least < VectorCode.SquaredOffsetOf(entry.Code))
                members.Add(entry.Member.ToArray());
        }

        return members;
    }

    /// <summary>Replaces many rows that have one vector with one member. They would fill any number of lists with one centre.</summary>
    private PlacedMember[] MergeTwins(PlacedMember[] members, long list)
    {
        List<PlacedMember> merged = [];
        foreach (IGrouping<byte[], PlacedMember> same in members
            .GroupBy(static each => MemoryMarshal.AsBytes<float>(each.Point).ToArray(), ByteOrder.Instance))
        {
            PlacedMember[] rows = [.. same.Where(static each => ListMember.IsRow(each.Member))];
            List<PlacedMember> others = [.. same.Where(static each => !ListMember.IsRow(each.Member))];
            if (others.Count == 0 && rows.Length >= TwinsMin)
            {
                others.Add(rows[0] with { Member = ListMember.OfTwins(Create(_nextId++, level: 0, rows[0].Point).Id) });
                _places[others[0].Member] = list;
            }

            merged.AddRange(others.Count == 0 ? rows : others);
            foreach (PlacedMember row in others.Count == 0 ? [] : rows)
            {
                store.WriteTwin(ListMember.IdOf(others[0].Member), row.Member, exists: true);
                _places[row.Member] = -ListMember.IdOf(others[0].Member);
            }
        }

        return [.. merged];
    }

    /// <summary>Dissolves a list that has become too small, or replaces a root that has one member left with that member.</summary>
    private async ValueTask ShrinkAsync(VectorList list)
    {
        bool isRoot = list.Id == _rootId;
        if (isRoot ? list.Level == 0 || list.Count > 1 : list.Count >= VectorList.EntriesMin)
            return;
        VectorList gone = isRoot ? (await ReadAsync([ListMember.IdOf(list.ListMembers()[0])]).ConfigureAwait(false))[0] : list;
        PlacedMember[] members = await TakeMembersAsync(gone).ConfigureAwait(false);
        VectorList parent = await DetachAsync(gone).ConfigureAwait(false);
        _lists[gone.Id] = null;
        _changed.Add(gone.Id);
        if (isRoot)
        {
            Fill(Create(_rootId, gone.Level, gone.Centre), members, from: gone.Id);
            return;
        }

        await ShrinkAsync(parent).ConfigureAwait(false);
        foreach (PlacedMember each in members)
            await InsertAsync(each, gone.Level).ConfigureAwait(false);
    }

    /// <summary>Removes a list from its parent, and returns the parent.</summary>
    private async ValueTask<VectorList> DetachAsync(VectorList list)
    {
        VectorList parent = (await ReadAsync([await FindParentAsync(list.Id).ConfigureAwait(false)]).ConfigureAwait(false))[0];
        Remove(parent, ListMember.OfList(list.Id));
        return parent;
    }

    private async ValueTask<long> FindParentAsync(long id) => _places.GetValueOrDefault(ListMember.OfList(id))
        ?? (await store.ReadPlacesAsync([ListMember.OfList(id)]).ConfigureAwait(false))[0] ?? throw VectorStore.Corrupt();

    /// <summary>Returns the members of a list that is about to be replaced. A row that has lost its vector leaves the index now.</summary>
    private async ValueTask<PlacedMember[]> TakeMembersAsync(VectorList list)
    {
        List<byte[]> members = list.ListMembers();
        PlacedMember[] found = await LocateAsync(members).ConfigureAwait(false);
        foreach (byte[] gone in members.Except(found.Select(static each => each.Member)))
            (_places[gone], _rowCount) = (null, _rowCount - 1);
        return found;
    }

    /// <summary>Returns those of the members that have a point. A row's may be newer than its code, and then the row has a note.</summary>
    private async ValueTask<PlacedMember[]> LocateAsync(List<byte[]> members)
    {
        byte[][] rows = [.. members.Where(static each => ListMember.IsRow(each))], lists = [.. members.Except(rows)];
        float[]?[] points = await store.ReadPointsAsync(rows).ConfigureAwait(false);
        VectorList[] below = await ReadAsync(Array.ConvertAll(lists, static each => ListMember.IdOf(each))).ConfigureAwait(false);
        return
        [
            .. lists.Zip(below, static (member, list) => new PlacedMember(member, list.Centre)),
            .. rows.Zip(points, static (member, point) => new PlacedMember(member, point!)).Where(static each => each.Point is not null),
        ];
    }

    private async ValueTask<VectorList[]> FindNearestAsync(float[] point, int level, int count)
    {
        VectorList root = _lists.GetValueOrDefault(_rootId) ?? (await ReadAsync([_rootId]).ConfigureAwait(false))[0];
        ListWalk walk = new(root, ReadAsync, new VectorCode.Estimator(point, isOfProducts: false));
        return await walk.NextAsync(level, count).ConfigureAwait(false);
    }

    private async ValueTask<VectorList[]> ReadAsync(IReadOnlyList<long> ids)
    {
        if (ids.Where(id => !_lists.ContainsKey(id)).ToArray() is [_, ..] missing)
        {
            foreach (VectorList list in await store.ReadListsAsync(missing).ConfigureAwait(false))
                (_lists[list.Id], Bytes) = (list, Bytes + list.Bytes);
        }

        return [.. ids.Select(id => _lists[id] ?? throw VectorStore.Corrupt())];
    }

    private VectorList Create(long id, int level, float[] centre)
    {
        _changed.Add(id);
        return _lists[id] = new VectorList(id, level, centre);
    }

    /// <summary>Fills a new list with members of the list <paramref name="from"/>. Their places stay if both have the same id.</summary>
    private VectorList Fill(VectorList list, PlacedMember[] members, long from)
    {
        foreach (PlacedMember each in members)
        {
            list.Add(each.Member, each.Point);
            if (list.Id != from)
                _places[each.Member] = list.Id;
        }

        Bytes += list.Bytes;
        return list;
    }

    private void Add(VectorList list, PlacedMember added)
    {
        list.Add(added.Member, added.Point);
        _changed.Add(list.Id);
        _places[added.Member] = list.Id;
    }

    private void Remove(VectorList list, byte[] member)
    {
        list.Remove(member);
        _changed.Add(list.Id);
        _places[member] = null;
    }
}
