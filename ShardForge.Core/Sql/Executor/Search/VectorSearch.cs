using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Executor.Search;

/// <summary>One search of a vector index, through the statement's view. It returns each row at most once.</summary>
/// <remarks><code>
/// notes ─► their rows' exact scores ─┐
/// lists ─► estimated scores ─────────┴─► the best candidates ─► rows ─► filter ─► held until no candidate can be nearer
/// </code>
/// If the consumer wants more rows than a round's candidates give, the next round starts again with several times as many.
/// <para>A search ends at the first candidate beyond <paramref name="distanceMax"/>. The consumer then gets fewer rows than it has asked
/// for, and one that was missed would be noticed. So a wider round with safer bounds has to confirm the end.</para>
/// </remarks>
internal sealed class VectorSearch(VectorScanNode node, float[] point, double distanceMax, StatementRun run, SqlValue[] seed)
{
    // Fetching a row costs about as much as scanning eight, so a search gives way to the exact plan at that share of the rows.
    private const int FetchCost = 8, FetchesMin = 1_024, FetchesMax = 65_536, CandidateBytes = 160;
    private const int RowsAtOnce = 128, HeldRowsMin = 96, HeldRowsMax = 512, VagueRowsMax = 2_048;

    // A key of an inverted index is read in about this fraction of the time of a row.
    private const int KeysPerFetch = 4;

    private const float Deviations = 2, DeviationsAtThreshold = 3;
    private const int BreadthFactorAtThreshold = 4;

    // The rounding of single-precision sums, in proportion to the numbers that are summed.
    private const double Rounding = 1e-5;

    // A query that reads notes counts as adding this share of them, so a few that are left over get moved too.
    private const int NoteShare = 8;

    private readonly VectorLayout _layout = node.Layout;
    private readonly IRowStore _view = ViewOf(run, node.Layout);
    private readonly PriorityQueue<SqlValue[], double> _held = new();
    private readonly HashSet<byte[]> _fetched = new(ByteOrder.Instance);

    // The exact score of each row with a note, or NaN if it has no vector any more.
    private readonly Dictionary<byte[], float> _noted = new(ByteOrder.Instance);

    private VectorListCache.Lists? _cached;

    // The keys of the rows that an inverted index finds for the filter, if they have been read.
    private HashSet<byte[]>? _matches;

    /// <summary>Whether the search has returned all rows up to the threshold, so that no other plan has to go on.</summary>
    public bool HasPassedThreshold { get; private set; }

    private VectorStore Store => field ??= new VectorStore(_layout, _view, run.Cancellation);

    private bool IsOfProducts => _layout.Metric == VectorMetric.InnerProduct;

    // Any write to the table could change the result, so a serializable transaction validates its rows, and not the keys of the upkeep.
    private static IRowStore ViewOf(StatementRun run, VectorLayout layout) =>
        run.Store.ForAllOf(RowSnapshot.RowsOf(layout.Table)) is var view ? view.Freeze() ?? view : run.Store;

    /// <param name="wanted">The number of rows that the query's limit and offset need.</param>
    /// <param name="breadth">See <see cref="VectorSettings.BreadthOf"/>.</param>
    /// <param name="memory">The account for the candidates.</param>
    public async IAsyncEnumerable<List<SqlValue[]>> RunAsync(long wanted, int breadth, StatementMemory.Share memory)
    {
        VectorTotals totals = await Store.ReadTotalsAsync().ConfigureAwait(false);
        _cached = run.Session.Engine.VectorLists.Open(_layout, totals);
        double tableRows = Math.Max(totals.Rows, node.Rows.Estimate?.Cost ?? 0);
        int fetchesMax = (int)Math.Clamp(Math.Min(tableRows * node.ExactShare / FetchCost, run.Memory.WorkBytes / CandidateBytes),
            Math.Max(FetchesMin, 2 * breadth), FetchesMax);
        if (!await TryReadNotesAsync(fetchesMax).ConfigureAwait(false))
            yield break;
        (long passed, long heldMax) = (0, Math.Min(HeldRowsMin + wanted, HeldRowsMax));
        (double scoreMax, bool confirms, bool hasAskedTokens) = (FindScoreMax(), false, false);

        // Below a threshold there may be far fewer rows than a large limit asks for.
        long count = Math.Max(
            2 * breadth, double.IsFinite(scoreMax) && wanted <= fetchesMax ? Math.Min(3 * wanted, fetchesMax / 2) : 3 * wanted);
        while (count <= fetchesMax)
        {
            memory.Add((count + _noted.Count) * CandidateBytes);
            Candidate[] candidates = await FindAsync(totals.Roots, (int)count, breadth, confirms).ConfigureAwait(false);
            int beyond = double.IsFinite(scoreMax) ? Array.FindIndex(candidates, each => each.Bound > scoreMax) : -1;
            bool isLast = candidates.Length < count || beyond >= 0;
            candidates = beyond < 0 ? candidates : candidates[..beyond];
            for (int next = 0; next < candidates.Length;)
            {
                List<ReadOnlyMemory<byte>> keys = [];
                long batchRows = Math.Min(_fetched.Count == 0 ? wanted + 2 : 2 + (_fetched.Count / 6), RowsAtOnce);
                for (; next < candidates.Length && keys.Count < batchRows; next++)
                {
                    if (!IsOutdated(candidates[next]) && _layout.RowKeyOf(candidates[next].Member) is var key
                        && _matches?.Contains(key) != false && _fetched.Add(candidates[next].Member))
                    {
                        keys.Add(key);
                    }
                }

                passed += await FetchAsync(keys).ConfigureAwait(false);
                double frontier = isLast && next == candidates.Length ? double.PositiveInfinity
                    : candidates[Math.Min(next, candidates.Length - 1)].Bound;
                List<SqlValue[]> rows = [];
                bool maySettle = _held.Count > heldMax && !IsVague(frontier);
                while (_held.TryPeek(out _, out double score) && (score <= frontier || (maySettle && _held.Count > heldMax)))
                    rows.Add(_held.Dequeue());
                if (rows.Count > 0)
                    yield return rows;
                if (_held.Count > VagueRowsMax)
                    yield break;
            }

            if (isLast && _held.Count > 0)
                yield return [.. Enumerable.Range(0, _held.Count).Select(_ => _held.Dequeue())];
            HasPassedThreshold = isLast && confirms;
            if (isLast && (confirms || !double.IsFinite(scoreMax)))
                yield break;
            if (!isLast && !hasAskedTokens)
            {
                // If m of n rows have a tag, its index reads m rows, and this search about wanted * n / m.
                hasAskedTokens = true;
                long even = (long)Math.Min(Math.Sqrt(wanted * tableRows), fetchesMax);
                List<byte[]>? matches = await node.TryFindMatchesAsync(KeysPerFetch * even, run, seed).ConfigureAwait(false);
                if (matches?.Count <= even)
                    yield break;
                memory.Add((matches?.Count ?? 0) * CandidateBytes);
                _matches = matches?.ToHashSet(ByteOrder.Instance);
            }

            confirms |= isLast;
            count = isLast ? Math.Min(2 * count, fetchesMax) : Math.Max(4 * count, 2 * count * wanted / (passed + 1));
        }
    }

    private double FindScoreMax()
    {
        if (!double.IsFinite(distanceMax))
            return distanceMax;
        double distance = IsOfProducts ? distanceMax : Math.Max(distanceMax, 0);
        return _layout.ScoreOf(distance + (Rounding * (Math.Abs(distance) + Math.Sqrt(VectorMath.Dot(point, point)))));
    }

    // The codes of a list whose centre is far away have greater errors than the rows differ by, so their order says nothing.
    private bool IsVague(double frontier)
    {
        double[] scores = [.. _held.UnorderedItems.Select(static each => each.Priority).Order()];
        return scores[0] - frontier > (scores[scores.Length / 2] - scores[0]) / 2 && scores[0] < scores[^1];
    }

    private bool IsOutdated(Candidate candidate) => _noted.TryGetValue(candidate.Member, out float score) && score != candidate.Bound;

    /// <returns>False if so many rows have notes that the exact plan is faster.</returns>
    private async ValueTask<bool> TryReadNotesAsync(int countMax)
    {
        ScanOptions options = new() { Limit = countMax };
        List<KeyValuePair<byte[], byte[]>> notes = await _view.ScanAsync(_layout.Notes, options, run.Cancellation)
            .ToListAsync(run.Cancellation).ConfigureAwait(false);
        if (notes.Count == 0)
            return true;
        RowServices engine = run.Session.Engine;
        _ = engine.Vectors.Count(
            engine.Database, _layout.Table.Id, notes.Count < VectorUpkeep.NotesMin ? notes.Count / NoteShare : VectorUpkeep.NotesMin);
        if (notes.Count == countMax)
            return false;
        foreach (byte[][] members in notes.Select(note => _layout.MemberOfNote(note.Key)).Distinct(ByteOrder.Instance).Chunk(RowsAtOnce))
        {
            await run.YieldIfDue(members.Length);
            foreach ((byte[] member, float[]? other) in members.Zip(await Store.ReadPointsAsync(members).ConfigureAwait(false)))
            {
                _noted[member] =
                    other is null ? float.NaN : IsOfProducts ? -VectorMath.Dot(point, other) : VectorMath.SquaredDistance(point, other);
            }
        }

        return true;
    }

    /// <summary>Returns the best <paramref name="count"/> rows, or all if the index has fewer.</summary>
    private async ValueTask<Candidate[]> FindAsync(long[] roots, int count, int breadth, bool confirms)
    {
        NearestMembers nearest = new(point, _layout.Metric, count, confirms ? DeviationsAtThreshold : Deviations);
        foreach ((byte[] member, float score) in _noted)
            nearest.Add(member, score);
        await nearest.SearchAsync(roots, ReadListsAsync, confirms ? BreadthFactorAtThreshold * breadth : breadth).ConfigureAwait(false);
        Candidate[] found = nearest.Finish();
        if (Array.TrueForAll(found, static each => ListMember.IsRow(each.Member)))
            return found;
        List<Candidate> rows = [];
        foreach (Candidate each in found.TakeWhile(_ => rows.Count < count))
        {
            if (ListMember.IsRow(each.Member))
            {
                rows.Add(each);
                continue;
            }

            long id = ListMember.IdOf(each.Member);
            await foreach ((byte[] key, _) in _view
                .ScanAsync(_layout.TwinsOf(id), new ScanOptions { Limit = count - rows.Count }, run.Cancellation).ConfigureAwait(false))
            {
                rows.Add(each with { Member = _layout.MemberOfTwin(id, key) });
            }
        }

        // Twins whose rows were all deleted must not make the index seem to have ended.
        return [.. rows, .. Enumerable.Repeat(rows.LastOrDefault(), rows.Count == 0 ? 0 : Math.Max(found.Length - rows.Count, 0))];
    }

    private async ValueTask<VectorList[]> ReadListsAsync(IReadOnlyList<long> ids)
    {
        await run.YieldIfDue(16 * ids.Count);
        run.Work += ids.Count * CostModel.ScanOfAllShards;
        if (_cached is null)
            return await Store.ReadListsAsync(ids).ConfigureAwait(false);
        (VectorList[] lists, List<long>? missing) = (new VectorList[ids.Count], null);
        for (int i = 0; i < lists.Length; i++)
        {
            if (!_cached.ById.TryGetValue(ids[i], out lists[i]!))
                (missing ??= []).Add(ids[i]);
        }

        foreach (VectorList list in missing is null ? [] : await Store.ReadListsAsync(missing).ConfigureAwait(false))
            run.Session.Engine.VectorLists.Keep(_cached, lists[Array.FindIndex(lists, static each => each is null)] = list);
        return lists;
    }

    /// <returns>The number of rows that have passed the filter, and are held now.</returns>
    private async ValueTask<int> FetchAsync(List<ReadOnlyMemory<byte>> keys)
    {
        await run.YieldIfDue(keys.Count);
        int before = _held.Count;
        foreach (SqlValue[] row in await node.Rows.FetchAsync(keys, _view, run, seed).ConfigureAwait(false))
        {
            if (node.Distance.Evaluate(row, run) is { IsNull: false, Float: not double.NaN and var distance })
                _held.Enqueue(row, _layout.ScoreOf(distance));
        }

        return _held.Count - before;
    }
}
