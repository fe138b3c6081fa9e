// SPDX-License-Identifier: GPL-2.0-only

import java.util.*;
import java.util.stream.*;
public class Work {
  public static void main(String[] args) {
    long sum = IntStream.range(0, 400).parallel().mapToLong(seed -> {
      Map<Integer, List<Integer>> lists = new HashMap<>();
      for (int i = 0; i < 4000; i++) lists.computeIfAbsent((i * 31 + seed) % 97, key -> new ArrayList<>()).add(i);
      return lists.entrySet().stream().mapToLong(entry -> (long) entry.getKey() * entry.getValue().size()).sum();
    }).sum();
    System.out.println(sum);
  }
}
