using System.Globalization;
using System.Text;

namespace ShardForge.Benchmarks.Sql.Vectors;

/// <summary>The recall and the speed of one product at one value of <c>hnsw.ef_search</c>.</summary>
internal sealed record RecallPoint(string Product, int Breadth, double Recall, double QueriesPerCpuSecond);

/// <summary>Draws recall against speed as an SVG picture, with a line for each product.</summary>
internal static class RecallPlot
{
    private const int Left = 70, Right = 610, Top = 20, Bottom = 330, Ticks = 5;

    private static readonly string[] s_colours = ["#1f6feb", "#d1600f", "#2da44e"];

    public static string Draw(IReadOnlyList<RecallPoint> points)
    {
        double recallMin = Math.Min(Math.Floor(points.Min(static each => each.Recall) * 20) / 20, 0.95);
        double speedMax = Math.Ceiling(points.Max(static each => each.QueriesPerCpuSecond) / 450) * 500;
        StringBuilder svg = new();
        Add($"""<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 380" font-family="sans-serif" font-size="12">""");
        Add($"""<rect width="640" height="380" fill="white"/>""");
        for (int tick = 0; tick <= Ticks; tick++)
        {
            (double recall, double speed) = (recallMin + ((1 - recallMin) * tick / Ticks), speedMax * tick / Ticks);
            Add($"""<path d="M{X(recall):0} {Top}V{Bottom}M{Left} {Y(speed):0}H{Right}" stroke="#ddd"/>""");
            Add($"""<text x="{X(recall):0}" y="{Bottom + 16}" text-anchor="middle">{recall:0.00}</text>""");
            Add($"""<text x="{Left - 6}" y="{Y(speed) + 4:0}" text-anchor="end">{speed:0}</text>""");
        }

        Add($"""<text x="340" y="370" text-anchor="middle">recall at 10 (the labels are values of hnsw.ef_search)</text>""");
        Add($"""<text transform="translate(18 175) rotate(-90)" text-anchor="middle">queries per second of server CPU time</text>""");
        foreach ((int number, IGrouping<string, RecallPoint> product) in points.GroupBy(static each => each.Product).Index())
        {
            string colour = s_colours[number % s_colours.Length];
            IEnumerable<string> corners = product.Select(
                each => string.Create(CultureInfo.InvariantCulture, $"{X(each.Recall):0},{Y(each.QueriesPerCpuSecond):0}"));
            Add($"""<polyline points="{string.Join(' ', corners)}" fill="none" stroke="{colour}" stroke-width="2"/>""");
            Add($"""<text x="{Left + 12}" y="{Bottom - 12 - (18 * number)}" fill="{colour}" font-weight="bold">{product.Key}</text>""");
            foreach (RecallPoint each in product)
            {
                (double x, double y) = (X(each.Recall), Y(each.QueriesPerCpuSecond));
                Add($"""<circle cx="{x:0}" cy="{y:0}" r="3" fill="{colour}"/>""");
                Add($"""<text x="{x + 5:0}" y="{y - 5:0}" fill="{colour}">{each.Breadth}</text>""");
            }
        }

        return svg.Append("</svg>\n").ToString();

        void Add(FormattableString line) => svg.Append(FormattableString.Invariant(line)).Append('\n');

        double X(double recall) => Left + ((Right - Left) * (recall - recallMin) / (1 - recallMin));

        double Y(double speed) => Bottom - ((Bottom - Top) * speed / speedMax);
    }
}
