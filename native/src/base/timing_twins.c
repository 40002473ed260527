/* The twins that count a duration in a histogram. */
#include "twins.h"

/* counts[bisect_left(edges_s, seconds)] += 1 */
static void count_in_bucket(Ref counts, Ref edges_s, double seconds)
{
    size_t low = 0, high = length_of(edges_s);
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (float_of(item_at(edges_s, middle)) < seconds)
            low = middle + 1;
        else
            high = middle;
    }
    wide count = int_of(item_at(counts, low));
    if (instance_of(counts, &PyList_Type))
        PyList_SetItem(counts.object, (Py_ssize_t)low, new_number(count + 1));
}

static bool add_timing(Ref timings, const Ref *values)
{
    double seconds = float_of(values[0]);
    PUT(timings, total_s, as_float(timings, float_of(GET(timings, total_s)) + seconds));
    count_in_bucket(GET(timings, _counts), GLOBAL(timings, _EDGES_S), seconds);
    return true;
}

static bool observe_latency_s(Ref metrics, const Ref *values)
{
    double seconds = float_of(values[0]), total_s = float_of(GET(metrics, _latency_total_s));
    PUT(metrics, _latency_total_s, as_float(metrics, total_s + seconds));
    count_in_bucket(GET(metrics, _latency_counts), GLOBAL(metrics, _LATENCY_BUCKETS_S), seconds);
    return true;
}

const TwinEntry timing_twins[] = {
    {"cluster.machine.timings.Timings.add", add_timing, 1},
    {"gateway.metrics.GatewayMetrics.observe_latency_s", observe_latency_s, 1},
    {0},
};
