using System.Collections;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.RegularExpressions;
using Microsoft.EntityFrameworkCore;

namespace ShardForge.Tests.Clients.EntityFramework;

/// <summary>LINQ queries give the same objects on a node as on PostgreSQL.</summary>
public sealed class QueryTests
{
    private static readonly JsonSerializerOptions s_json = new() { ReferenceHandler = ReferenceHandler.IgnoreCycles };
    private static readonly Dictionary<string, Func<Shop, IEnumerable>> s_queries = CreateQueries("Oslo", [1, 3, 6], ["Lima", null]);

    private ServerPair _servers = null!;

    private static IEnumerable<string> Names => s_queries.Keys;

    [OneTimeSetUp]
    public async Task FillAsync()
    {
        _servers = await ServerPair.StartAsync();
        await _servers.AssertSameAsync(static async server =>
        {
            await using Shop db = new(server);
            return await db.FillAsync();
        });
    }

    [OneTimeTearDown]
    public async Task StopAsync() => await _servers.DisposeAsync();

    [TestCaseSource(nameof(Names))]
    public async Task A_query_matches_PostgreSQL(string name)
    {
        string answer = await _servers.AssertSameAsync(async server =>
        {
            await using Shop db = new(server);
            db.ChangeTracker.QueryTrackingBehavior = QueryTrackingBehavior.NoTracking;
            return string.Join(
                '\n', s_queries[name](db).Cast<object>().Select(static row => JsonSerializer.Serialize(row, s_json)).Order());
        });
        Assert.That(answer, Is.Not.Empty);
    }

    private static Dictionary<string, Func<Shop, IEnumerable>> CreateQueries(string city, int[] ids, string?[] cities) => new()
    {
        ["entities"] = db => db.Customers,
        ["parameter"] = db => db.Customers.Where(c => c.City == city),
        ["null semantics"] = db => db.Customers.Where(c => c.City != city),
        ["coalesce"] = db => db.Customers.Select(c => (c.City ?? "nowhere") + c.Id),
        ["conditional"] = db => db.Orders.Select(o => o.Count > 2 ? "many" : o.Count > 1 ? "two" : "one"),
        ["paging"] = db => db.Customers.OrderByDescending(c => c.City).ThenBy(c => c.Name).Skip(2).Take(3),
        ["distinct"] = db => db.Customers.Select(c => c.City).Distinct(),
        ["contains"] = db => db.Customers.Where(c => ids.Contains(c.Id)),
        ["contains null"] = db => db.Customers.Where(c => cities.Contains(c.City)),
        ["starts with"] = db => db.Customers.Where(c => c.Name.StartsWith("An") || c.Name.EndsWith("0%")),
        ["ilike"] = db => db.Customers.Where(c => EF.Functions.ILike(c.Name, "%O%")),
        ["regular expression"] = db => db.Customers.Where(c => Regex.IsMatch(c.Name, "^[A-H].n")),
        ["case and trim"] = db => db.Customers.Select(c => c.Name.Trim().ToUpper() + c.Name.ToLower().PadLeft(8, '.')),
        ["parts of text"] = db => db.Customers.Select(c => new { A = c.Name.Substring(1, 2), B = c.Name.IndexOf("an"), c.Name.Length }),
        ["replace"] = db => db.Customers.Where(c => !string.IsNullOrWhiteSpace(c.City)).Select(c => c.Name.Replace("n", "nn")),
        ["arithmetic"] = db => db.Orders.Select(o => new { A = o.Price / 3, B = o.Count % 2, C = o.Id / 2, D = o.Count & 2 }),
        ["rounding"] = db => db.Orders.Select(o => Math.Round(o.Price, 1) + Math.Floor(o.Total) + Math.Max(o.Count, 2)),
        ["powers"] = db => db.Products.Select(p => Math.Sqrt(p.Weight) + Math.Pow(p.Weight, 2)),
        ["conversions"] = db => db.Orders.Select(o => new { A = (int)o.Price, B = o.Total.ToString(), C = (double)o.Count }),
        ["parts of times"] = db => db.Orders.Select(o => new { o.Placed.Month, o.Placed.Hour, o.Placed.DayOfWeek, o.Placed.Date }),
        ["time arithmetic"] = db => db.Orders.Select(o => new { A = o.Placed.AddDays(o.Count) + o.Delay, B = o.Placed - Shop.Opening }),
        ["intervals"] = db => db.Orders.Where(o => o.Delay > TimeSpan.FromHours(1)).Select(o => o.Delay.TotalMinutes),
        ["dates"] = db => db.Customers.Where(c => c.Born.Year > 1980)
            .Select(c => new { A = c.Born.AddDays(1), c.Born.AddMonths(1).Month, c.Born.DayNumber }),
        ["bytes"] = db => db.Products.Where(p => p.Picture!.Length == 2 && p.Picture[1] > 1),
        ["navigation"] = db => db.Orders.Where(o => o.Customer.City == city),
        ["include"] = db => db.Customers.Include(c => c.Orders.OrderBy(o => o.Id)),
        ["then include"] = db => db.Customers.Include(c => c.Orders).ThenInclude(o => o.Products.OrderBy(p => p.Id)),
        ["split query"] = db => db.Customers.OrderBy(c => c.Id).Take(5).Include(c => c.Orders.OrderBy(o => o.Id)).AsSplitQuery(),
        ["filtered include"] = db => db.Customers.Include(c => c.Orders.OrderByDescending(o => o.Total).Take(2)),
        ["join"] = db => db.Customers.Join(db.Orders, c => c.Id, o => o.Count, (c, o) => new { c.Name, o.Id }),
        ["left join"] = db => db.Customers.LeftJoin(db.Orders, c => c.Id, o => o.Count, (c, o) => new { c.Name, o }),
        ["right join"] = db => db.Orders.RightJoin(db.Customers, o => o.Count, c => c.Id, (o, c) => new { c.Name, o }),
        ["cross join"] = db => db.Customers.SelectMany(c => db.Products, (c, p) => c.Id * p.Weight),
        ["lateral"] = db => db.Customers.SelectMany(c => c.Orders.OrderBy(o => o.Id).Select(o => c.Name + o.Id).Take(2)),
        ["outer lateral"] = db => db.Customers.SelectMany(c => c.Orders.Select(o => c.Name + o.Id).DefaultIfEmpty()),
        ["many to many"] = db => db.Orders.Where(o => o.Products.Any(p => p.Weight < 0.5)),
        ["all"] = db => db.Customers.Where(c => c.Orders.All(o => o.Count < 3)),
        ["in a query"] = db => db.Customers.Where(c => db.Orders.Select(o => o.Count).Contains(c.Id)),
        ["inner aggregates"] = db => db.Customers.Select(c => new { c.Orders.Count, Sum = c.Orders.Sum(o => o.Total) }),
        ["first of each"] = db => db.Customers.Select(c => c.Orders.OrderBy(o => o.Placed).FirstOrDefault()),
        ["inner lists"] = db => db.Customers.Select(c => new { c.Id, Counts = c.Orders.Select(o => o.Count).OrderBy(n => n).ToList() }),
        ["above average"] = db => db.Orders.Where(o => o.Total > db.Orders.Average(each => each.Total)),
        ["groups"] = db => db.Orders.GroupBy(o => o.Customer.City).Select(g => new { g.Key, Mean = g.Average(o => o.Count) }),
        ["having"] = db => db.Orders.GroupBy(o => new { o.Count, o.Placed.Year }).Where(g => g.Count() > 2).Select(g => g.Key),
        ["filtered count"] = db => db.Orders.GroupBy(o => o.Count).Select(g => g.Count(o => o.Price > 5)),
        ["distinct count"] = db => db.Orders.GroupBy(o => o.Count).Select(g => g.Select(o => o.Customer.City).Distinct().Count()),
        ["top of groups"] = db => db.Orders.GroupBy(o => o.Count).Select(g => g.OrderByDescending(o => o.Price).First()),
        ["joined text"] = db => db.Customers.GroupBy(c => c.City).Select(g => string.Join("/", g.OrderBy(c => c.Id).Select(c => c.Name))),
        ["union"] = db => db.Customers.Select(c => c.Id).Union(db.Orders.Select(o => o.Count * 3)),
        ["concat"] = db => db.Orders.Where(o => o.Count == 1).Concat(db.Orders.Where(o => o.Price > 8)),
        ["intersect"] = db => db.Customers.Select(c => c.Id).Intersect(db.Orders.Select(o => o.Count)),
        ["except"] = db => db.Customers.Select(c => c.Id).Except(db.Orders.Select(o => o.Count)),
        ["subtype"] = db => db.Products.OfType<Book>().Select(b => b.Pages),
        ["array contains"] = db => db.Customers.Where(c => c.Scores.Contains(3)),
        ["array overlaps"] = db => db.Customers.Where(c => c.Scores.Any(s => ids.Contains(s))).Select(c => c.Scores[0] + c.Scores.Count),
        ["array as rows"] = db => db.Customers.Select(c => c.Scores.Where(s => s > 2).OrderBy(s => s).ToList()),
        ["parameter as rows"] = db => db.Customers.Where(c => ids.Count(id => id > c.Id) == 2),
        ["json member"] = db => db.Customers.Where(c => c.Profile.Level == 2).Select(c => c.Profile.Phones[1].Number),
        ["json as rows"] = db => db.Customers.Where(c => c.Profile.Phones.Any(p => p.Number.EndsWith("-1"))),
        ["row values"] = db => db.Orders.Where(o => EF.Functions.GreaterThan(ValueTuple.Create(o.Count, o.Id), ValueTuple.Create(2, 5L))),
        ["composed SQL"] = db => db.Orders.FromSql($"select * from sales.\"Orders\" where \"Count\" = any ({ids})").Where(o => o.Price > 4),
        ["scalar SQL"] = db => db.Database.SqlQuery<int>($"select generate_series(1, {ids.Length}) as \"Value\"").Where(n => n > 1),
    };
}
